/**
 * Publishes already encoded messages for callers that cannot reach the broker, such as services on the edge.
 *
 * @module
 */

import { type Broker, RefusedMessage } from "../../runtime/broker/broker.ts";
import type { EventPublishOutput, OsBroker } from "./wire.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import { checkTopicName, isPattern } from "../../runtime/base/model/definition.ts";
import type { MuonError } from "../../runtime/base/model/errors.ts";
import { ownError } from "../../runtime/base/model/own_errors.ts";
import { checkEventId } from "../../runtime/base/model/event.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { checkedHeader } from "../../os/auth/reserved_keys.ts";
import {
  ANY_TEXT,
  type Field,
  fields,
  numberIn,
  optional,
  STRING_MAP,
  textFor,
} from "../../os/shared/fields.ts";

/** Identifies a message by its topic and id. */
export interface MessageName {
  /** The message's topic. */
  readonly topic: string;
  /** The message's id. */
  readonly id: string;
}

/** An encoded event. */
export interface RawMessage extends MessageName {
  /** The message's headers. */
  readonly header: Readonly<Record<string, string>>;
  /** The message's encoded body. */
  readonly body: Uint8Array;
  /** Messages with the same topic and key stay in order. @default {none} */
  readonly key?: string;
  /** When the message is due for delivery, in ms since the epoch. @default {now} */
  readonly at?: number;
}

const BYTES_FIELD: Field = {
  expected: "bytes",
  json: { type: "string", contentEncoding: "base64" },
  accepts: (value) => value instanceof Uint8Array,
};
const MESSAGE_NAME_FIELDS = {
  topic: textFor((topic) => {
    checkTopicName(topic);
    if (isPattern(topic)) throw new TypeError("a pattern");
  }, "the name of one topic"),
  id: textFor((id) => checkEventId(id, "id"), "the id of an event"),
};

/** Schema of a {@link MessageName}. */
export const MESSAGE_NAME: StandardSchemaV1<MessageName> = fields<MessageName>(MESSAGE_NAME_FIELDS);

/** Schema of a {@link RawMessage}. */
export const RAW_MESSAGE: StandardSchemaV1<RawMessage> = fields<RawMessage>({
  ...MESSAGE_NAME_FIELDS,
  header: STRING_MAP,
  body: BYTES_FIELD,
  key: optional(ANY_TEXT),
  at: optional(numberIn(-8.64e15, 8.64e15)),
});

const ownBroker: Resource<{ readonly broker: Broker; readonly place: string }> = {
  name: "broker",
  open: (context) => ({ broker: processOf(context).broker!, place: context.brokerName() }),
};

/** Describes the broker of this process. */
export function describeBroker(ctx: Context): OsBroker {
  const { broker: { name, can }, place } = ctx.use(ownBroker);
  return { name, place, can };
}

/** Passes a message to the broker. */
export async function publishRaw(
  { topic, id, header, body, key, at }: RawMessage,
  ctx: Context,
): Promise<EventPublishOutput> {
  // Overwrite the topic and id headers with the request's fields: subscribers read the headers, but the access rules
  // have checked only the fields.
  const otherHeaders = Object.entries(header).filter(([name]) => !/^micro-(topic|id)$/i.test(name));
  const headers = { ...Object.fromEntries(otherHeaders), "Micro-Topic": topic, "Micro-Id": id };
  const message = { id, header: checkedHeader(ctx, topic, headers), body, key: key ?? undefined };
  const { broker } = ctx.use(ownBroker);
  if (typeof at === "number" && broker.can.schedule !== true) throw noSchedulingError(broker);
  try {
    return await broker.publish(topic, message, { signal: ctx.signal, ...typeof at === "number" && { at } });
  } catch (cause) {
    if (cause instanceof RefusedMessage) return { refused: cause.detail };
    const isCallerMistake = cause instanceof TypeError || cause instanceof RangeError;
    throw isCallerMistake ? ownError("invalid_argument", cause.message, { cause }) : cause;
  }
}

/** Deletes a delayed message that is not due yet. */
export async function cancelRaw({ topic, id }: MessageName, ctx: Context): Promise<boolean> {
  const { broker } = ctx.use(ownBroker);
  if (broker.cancel === undefined) throw noSchedulingError(broker);
  return await broker.cancel(topic, id);
}

function noSchedulingError({ name }: Broker): MuonError {
  return ownError("unimplemented", `The ${name} broker of muon.event keeps no events for later`);
}
