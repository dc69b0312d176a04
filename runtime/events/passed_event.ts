/**
 * Holds an event from the moment when the program passes it to muon until it is encoded for the broker or an outbox.
 *
 * @module
 */

import { TOMBSTONE_HEADER } from "../broker/broker.ts";
import { contentTypeOf } from "../broker/headers.ts";
import { typeOf } from "../codec/codec.ts";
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

const BYTES_CONTENT_TYPE = "application/octet-stream";

/** The settings with which an event is encoded. */
export interface EventEncoding {
  /** The event's topic. */
  readonly topic: EventTopic;
  /** The codecs that are available for encoding. */
  readonly codecs: Codecs;
  /** @default {as `encodeEvent` chooses} */
  readonly contentType?: string | undefined;
  /**
   * The options `headers`, `raw` and `tombstone`, which write a record as other programs expect it.
   * @default {none is set}
   */
  readonly form?: RecordForm | undefined;
  /**
   * Whether the topic is external. The event is then sent only in the body, without a lossless copy in a header.
   * @default {false}
   */
  readonly isExternal?: boolean;
  /** Logs a warning if the event has keys that the topic's schema does not declare. @default {no warning} */
  readonly log?: Logger | undefined;
}

/** Validates and encodes an event in the state in which it was passed, even if the caller changes the object later. */
export class PassedEvent extends PassedValue<EncodedEvent> {
  readonly #encoding: EventEncoding;

  constructor(event: unknown, encoding: EventEncoding) {
    super(event);
    this.#encoding = encoding;
  }

  /**
   * Whether subscribers receive exactly the value that was passed: either JSON can represent it without loss, or it is
   * not encoded at all.
   */
  get isCarriedUnchanged(): boolean {
    const { raw, tombstone } = this.#encoding.form ?? {};
    return raw || tombstone || isJsonValue(this.value, LIMITS.maxDepth);
  }

  /**
   * Checks the event against the schema of its topic. Returns a promise only if the schema is asynchronous.
   *
   * @throws {MuonError} `invalid_argument`, if the event does not match the schema.
   */
  check(): Promise<unknown> | undefined {
    const { name, schema } = this.#encoding.topic;
    if (schema === undefined || this.#encoding.form?.tombstone) return undefined;
    const event = this.current();
    // Skip the schema for a protobuf message, whose fields the encoder checks. The schema would also check keys that
    // are not sent.
    if (typeOf(schema) !== undefined && typeof event === "object" && event !== null) return undefined;
    const validation = validate(schema, event, `event for ${name}`);
    if (!isPromise(validation)) return this.#warnOfUndeclaredKeys(event, validation);
    this.keep();
    // If the caller has changed the object during the asynchronous validation, the result may describe another value.
    // Validate the snapshot in that case.
    const revalidateIfChanged = (ifUnchanged: () => unknown): unknown => {
      const snapshot = this.current();
      return snapshot === event ? ifUnchanged() : validate(schema, snapshot, `event for ${name}`);
    };
    return validation.then(
      (parsed) => revalidateIfChanged(() => this.#warnOfUndeclaredKeys(event, parsed)),
      () => revalidateIfChanged(() => validation),
    );
  }

  /** @throws {MuonError} `invalid_argument`, if the event cannot be encoded. */
  encoded(): EncodedEvent {
    return this.snapshot ??= this.encode();
  }

  protected encode(): EncodedEvent {
    const { topic: { name, schema }, codecs, form, isExternal } = this.#encoding;
    const topic = { name, schema };
    const contentType = this.#encoding.contentType ?? (form?.headers && contentTypeOf(form.headers));
    if (form?.tombstone) return { header: { [TOMBSTONE_HEADER]: "true" }, body: new Uint8Array(0) };
    if (form?.raw) {
      const { body } = encodeAs(BYTES_CONTENT_TYPE, this.value, codecs, { name });
      return { header: { "Content-Type": contentType ?? BYTES_CONTENT_TYPE }, body };
    }
    if (contentType !== undefined) return encodeAs(contentType, this.value, codecs, topic);
    return isExternal && typeOf(schema) === undefined
      ? encodeAs(EVENT_CONTENT_TYPE, this.value, codecs, topic)
      : encodeEvent(this.value, codecs, topic);
  }

  protected decode({ header, body }: EncodedEvent): unknown {
    const { topic, codecs, form } = this.#encoding;
    if (form?.raw) return body.slice();
    return decodeEvent({ id: "", header, body: body.slice() }, codecs, topic.schema);
  }

  #warnOfUndeclaredKeys(event: unknown, parsed: unknown): undefined {
    const { topic, log } = this.#encoding;
    if (log !== undefined && parsed !== event) {
      warnOfUndeclaredKeys({ topic: topic.name, event, parsed }, log);
    }
  }
}
