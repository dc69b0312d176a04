/**
 * Holds an event from the moment when the program passes it to muon until it is encoded for the broker or an outbox.
 *
 * @module
 */

import { type Broker, TOMBSTONE_HEADER } from "../../broker/broker.ts";
import { externalBrokerOf } from "../../broker/routes.ts";
import { contentTypeOf } from "../../broker/rules.ts";
import { typeOf } from "../../codec/codec.ts";
import type { Codecs } from "../../codec/codecs.ts";
import type { PublishOptions } from "../../base/model/call.ts";
import { FENCE, Metadata } from "../../base/model/metadata.ts";
import { PassedValue } from "../../base/model/passed_value.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { validateEvent } from "../../base/schema/converted_json.ts";
import { declaredShapeOf } from "../../base/schema/declared_shape.ts";
import { type AnySchema, validate } from "../../base/schema/schema.ts";
import { isPromise } from "../../base/util/async.ts";
import { isJsonValue } from "../../base/util/json.ts";
import { declaredPartOf, isPartOf } from "../../base/schema/declared_part.ts";
import type { Parent } from "../../server/server_call.ts";
import {
  decodeEvent,
  encodeAs,
  type EncodedEvent,
  encodeEvent,
  EVENT_CONTENT_TYPE,
  type EventTopic,
} from "./event_codec.ts";
import { type RecordForm, recordFormOf } from "./record_options.ts";

const BYTES_CONTENT_TYPE = "application/octet-stream";

/** The settings with which an event is encoded and sent. */
export interface EventSettings {
  /** The event's topic. */
  readonly topic: EventTopic;
  /** The options that the program has passed with the event. */
  readonly options: PublishOptionsWithParent;
  /** The codecs that are available for encoding. */
  readonly codecs: Codecs;
  /** @default {as `encodeEvent` chooses} */
  readonly contentType?: string | undefined;
  /** The options `headers`, `raw` and `tombstone`, which write a record as other programs expect it, if one is set. */
  readonly form: RecordForm | undefined;
  /** Whether the topic is external. The event is then sent only in the body, without a lossless copy in a header. */
  readonly isExternal: boolean;
}

/** The options of `publish`, with the call whose handler publishes the event. */
export type PublishOptionsWithParent = PublishOptions & { readonly parent?: Parent | undefined };

/**
 * Takes an event from the program, and decides how it is encoded. Every event begins here, whether it goes to the
 * broker or to an outbox.
 *
 * @throws {TypeError} If `headers`, `raw` or `tombstone` is invalid.
 */
export function prepareEvent(
  event: unknown,
  { topic, options, codecs, contentType, broker }:
    & Omit<EventSettings, "form" | "isExternal">
    & { readonly broker: Broker | undefined },
): PreparedEvent {
  const form = recordFormOf(event, options, contentType);
  const isExternal = externalBrokerOf(broker, topic?.name) !== undefined;
  return new PreparedEvent(event, { topic, options, codecs, contentType, form, isExternal });
}

/** Returns the metadata of an event before the interceptors: what its call forwards, and its own. */
export function initialMetadataOf({ metadata }: PublishOptions, parent: Parent | undefined): Metadata {
  const ownMetadata = Metadata.from(metadata);
  return parent === undefined ? ownMetadata : parent.forwarded.without(FENCE).with(ownMetadata);
}

/** Validates and encodes an event in the state in which it was passed, even if the caller changes the object later. */
export class PreparedEvent extends PassedValue<EncodedEvent> {
  readonly settings: EventSettings;
  /** Whether the last encoding has left out keys that the schema does not declare. */
  #hasLeftOutKeys = false;

  constructor(event: unknown, settings: EventSettings) {
    super(event);
    this.settings = settings;
  }

  /**
   * Checks the event against the schema of its topic: as it was passed, and as its subscribers will read it. Returns a
   * promise only if the schema is asynchronous.
   *
   * @throws {MuonError} `invalid_argument`, if the event does not match the schema, or cannot be encoded.
   */
  check(): Promise<unknown> | undefined {
    const { name, schema } = this.settings.topic;
    if (schema === undefined || this.settings.form?.tombstone) return undefined;
    const event = this.current();
    // Skip the schema for a protobuf message, whose fields the encoder checks. The schema would also check keys that
    // are not sent.
    if (typeOf(schema) !== undefined && typeof event === "object" && event !== null) return undefined;
    const validation = validate(schema, event, `event for ${name}`);
    if (!isPromise(validation)) return this.#checkEncoded(schema, validation);
    this.keep();
    // If the caller has changed the object during the asynchronous validation, the result may describe another value.
    // Validate the snapshot in that case.
    const revalidateIfChanged = (): unknown => {
      const snapshot = this.current();
      return snapshot === event ? validation : validate(schema, snapshot, `event for ${name}`);
    };
    return validation.then(revalidateIfChanged, revalidateIfChanged)
      .then((parsed) => this.#checkEncoded(schema, parsed));
  }

  /** @throws {MuonError} `invalid_argument`, if the event cannot be encoded. */
  encoded(): EncodedEvent {
    return this.snapshot ??= this.encode();
  }

  protected encode(): EncodedEvent {
    const { topic: { name, schema }, codecs, form, isExternal } = this.settings;
    const topic = { name, schema };
    const contentType = this.settings.contentType ?? (form?.headers && contentTypeOf(form.headers));
    if (form?.tombstone) return { header: { [TOMBSTONE_HEADER]: "true" }, body: new Uint8Array(0) };
    if (form?.raw) {
      const { body } = encodeAs(BYTES_CONTENT_TYPE, this.value, codecs, { name });
      return { header: { "Content-Type": contentType ?? BYTES_CONTENT_TYPE }, body };
    }
    const shape = schema === undefined || typeOf(schema) !== undefined ? undefined : declaredShapeOf(schema);
    const event = shape === undefined ? this.value : declaredPartOf(this.value, shape);
    this.#hasLeftOutKeys = !Object.is(event, this.value);
    if (contentType !== undefined) return encodeAs(contentType, event, codecs, topic);
    return isExternal && typeOf(schema) === undefined
      ? encodeAs(EVENT_CONTENT_TYPE, event, codecs, topic)
      : encodeEvent(event, codecs, topic);
  }

  protected decode({ header, body }: EncodedEvent): unknown {
    const { topic, codecs, form } = this.settings;
    if (form?.raw) return body.slice();
    return decodeEvent({ id: "", header, body: body.slice() }, codecs, topic.schema);
  }

  /**
   * Encodes a valid event, and checks the result if that may differ. For example, an instance of a class may become a
   * text, which every subscriber would refuse.
   */
  #checkEncoded(schema: AnySchema, parsed: unknown): Promise<unknown> | undefined {
    const { topic: { name }, form } = this.settings;
    if (form?.raw || typeOf(schema) !== undefined) return undefined;
    if (declaredShapeOf(schema) === undefined && isPartOf(parsed, this.current())) {
      this.value = parsed;
      this.forget();
    }
    const encoded = this.encoded();
    if (!this.#hasLeftOutKeys && isJsonValue(this.value, LIMITS.maxDepth)) return undefined;
    const again = (): unknown => this.decode(encoded);
    const what = `event for ${name}, as its subscribers would read it,`;
    const hint =
      ". An instance of a class arrives as plain data: declare that form, such as a text, and convert it in the subscriber";
    const validation = validateEvent(schema, { value: again(), again }, { what, hint });
    return isPromise(validation) ? validation : undefined;
  }
}
