/**
 * An event, from the moment when it is passed until it is encoded for the broker or an outbox.
 *
 * @module
 */

import { TOMBSTONE_HEADER } from "../broker/broker.ts";
import { contentTypeOf } from "../broker/headers.ts";
import { type OnDroppedKey, typeOf } from "../codec/codec.ts";
import type { Codecs } from "../codec/codecs.ts";
import { PassedValue } from "../model/passed_value.ts";
import { LIMITS } from "../model/policy.ts";
import { validate } from "../model/schema/schema.ts";
import type { Logger } from "../system/log.ts";
import { isPromise } from "../util/async.ts";
import { isJsonValue } from "../util/json.ts";
import {
  decodeEvent,
  encodeAs,
  type EncodedEvent,
  encodeEvent,
  EVENT_CONTENT_TYPE,
  type EventTopic,
} from "./event_codec.ts";
import type { RecordForm } from "./record_options.ts";
import { warnOfUndeclaredKeys } from "./undeclared_keys.ts";

const BYTES = "application/octet-stream";

/** How an event is encoded. */
export interface EventEncoding {
  /** Its topic. */
  readonly topic: EventTopic;
  /** The codecs. */
  readonly codecs: Codecs;
  /** @default {as `encodeEvent` chooses} */
  readonly contentType?: string | undefined;
  /** Gets the keys that the encoder of a protobuf message drops. @default {none} */
  readonly report?: OnDroppedKey | undefined;
  /** The options for the records of other programs. @default {none is set} */
  readonly form?: RecordForm | undefined;
  /** Whether the topic is external, so that the body is the only form of the event. @default {false} */
  readonly isExternal?: boolean;
  /** Gets the warning about keys that the topic's schema lacks. @default {no warning} */
  readonly log?: Logger | undefined;
}

/** Checks and encodes an event as it was passed. */
export class PassedEvent extends PassedValue<EncodedEvent> {
  readonly #how: EventEncoding;

  constructor(event: unknown, how: EventEncoding) {
    super(event);
    this.#how = how;
  }

  /** Whether subscribers get the event as it is: JSON carries it unchanged, or it is not encoded. */
  get isCarriedUnchanged(): boolean {
    const { raw, tombstone } = this.#how.form ?? {};
    return raw || tombstone || isJsonValue(this.value, LIMITS.maxDepth);
  }

  /**
   * Checks the event against the schema of its topic. Returns a promise only if the schema is asynchronous.
   *
   * @throws {MuonError} `invalid_argument`, if it does not fit.
   */
  check(): Promise<unknown> | undefined {
    const { name, schema } = this.#how.topic;
    if (schema === undefined || this.#how.form?.tombstone) return undefined;
    const event = this.current();
    // The encoder checks the fields of a message. Its schema would also check keys that are not sent.
    if (typeOf(schema) !== undefined && typeof event === "object" && event !== null) return undefined;
    const checking = validate(schema, event, `event for ${name}`);
    if (!isPromise(checking)) return this.#warnOfUndeclaredKeys(event, checking);
    this.keep();
    // If the caller has changed the object meanwhile, the verdict may be about another value.
    const checkCopy = (otherwise: () => unknown): unknown => {
      const taken = this.current();
      return taken === event ? otherwise() : validate(schema, taken, `event for ${name}`);
    };
    return checking.then(
      (parsed) => checkCopy(() => this.#warnOfUndeclaredKeys(event, parsed)),
      () => checkCopy(() => checking),
    );
  }

  /** @throws {MuonError} `invalid_argument`, if the event cannot be encoded. */
  encoded(): EncodedEvent {
    return this.kept ??= this.encode();
  }

  protected encode(): EncodedEvent {
    const { topic: { name, schema }, codecs, report, form, isExternal } = this.#how;
    const topic = { name, schema, report };
    const contentType = this.#how.contentType ?? (form?.headers && contentTypeOf(form.headers));
    if (form?.tombstone) return { header: { [TOMBSTONE_HEADER]: "true" }, body: new Uint8Array(0) };
    if (form?.raw) {
      const { body } = encodeAs(BYTES, this.value, codecs, { name });
      return { header: { "Content-Type": contentType ?? BYTES }, body };
    }
    if (contentType !== undefined) return encodeAs(contentType, this.value, codecs, topic);
    return isExternal && typeOf(schema) === undefined
      ? encodeAs(EVENT_CONTENT_TYPE, this.value, codecs, topic)
      : encodeEvent(this.value, codecs, topic);
  }

  protected decode({ header, body }: EncodedEvent): unknown {
    const { topic, codecs, form } = this.#how;
    if (form?.raw) return body.slice();
    return decodeEvent({ id: "", header, body: body.slice() }, codecs, topic.schema);
  }

  #warnOfUndeclaredKeys(event: unknown, parsed: unknown): undefined {
    const { topic, log } = this.#how;
    if (log !== undefined && parsed !== event) {
      warnOfUndeclaredKeys({ topic: topic.name, event, parsed }, log);
    }
  }
}
