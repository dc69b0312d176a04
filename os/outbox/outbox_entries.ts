/**
 * The entries of an outbox in a key-value store.
 *
 * | key                                     | value                                                          |
 * | --------------------------------------- | -------------------------------------------------------------- |
 * | `muon.outbox/ID`                        | an event for any broker; d510b07 has stored only this kind     |
 * | `muon.outbox.for/BROKER/now/TOPIC/ID`   | an event that is due                                           |
 * | `muon.outbox.for/BROKER/later/TOPIC/ID` | a delayed event that the relay has not indexed yet             |
 * | `muon.outbox.later/BROKER/TOPIC/ID`     | a delayed event that the relay has indexed                     |
 * | `muon.outbox.due/BROKER/TIME/TOPIC/ID`  | empty: these keys are the index of delayed events by due time  |
 * | `muon.outbox.refused/…`                 | an entry that cannot be published                              |
 * | `muon.outbox.refused/left/SERVICE/…`    | an event of SERVICE that another service could not publish     |
 * | `muon.outbox.refused/wrong/BROKER/…`    | an event whose queues are on another broker than BROKER        |
 * | `muon.outbox.brokers/BROKER`            | the id of the broker that was last seen at this address        |
 * | `muon.outbox.relay`, `….relays/BROKER`  | empty: these keys are the leases of the lanes                  |
 *
 * @module
 */

import { OCCURRENCE_HEADER, uniqueIdOf } from "../../runtime/broker/rules.ts";
import { ANY_BROKER } from "../../runtime/base/model/event.ts";
import { fromBase64, text, toBase64, utf8 } from "../../runtime/base/util/bytes.ts";
import type { TargetService } from "./outbox_store.ts";
import { parseWaitingEvent, type WaitingEvent } from "./waiting_event.ts";
import type { Kv, KvStep } from "../store/kv.ts";

/** The key prefixes of the outbox's entries. */
export const OUTBOX_PREFIXES = {
  shared: "muon.outbox/",
  lanes: "muon.outbox.for/",
  later: "muon.outbox.later/",
  due: "muon.outbox.due/",
  refused: "muon.outbox.refused/",
  misdirected: "muon.outbox.refused/wrong/",
  brokers: "muon.outbox.brokers/",
} as const;

/** The number of digits to which a due time is padded in a key of the timer index. */
const DUE_TIME_DIGITS = 15;

/** The topic and id that together identify an event. */
export type EventName = Pick<WaitingEvent, "topic" | "id">;

/** Returns the key prefix of a broker's entries of one kind. */
export function outboxPrefixOf(kind: "lanes" | "later" | "due" | "misdirected", broker: string): string {
  return kind === "lanes" && broker === ANY_BROKER
    ? OUTBOX_PREFIXES.shared
    : `${OUTBOX_PREFIXES[kind]}${encodeURIComponent(broker)}/`;
}

/**
 * Returns the key prefix of the events that another service could not publish, and has left for the service that wrote
 * them.
 */
export function leftForServicePrefixOf({ service, broker }: TargetService): string {
  return `${OUTBOX_PREFIXES.refused}left/${encodeURIComponent(service)}/${encodeURIComponent(broker)}/`;
}

/** Returns the key of a lane's lease. */
export function leaseKey(lane: string): string {
  return lane === ANY_BROKER ? "muon.outbox.relay" : `muon.outbox.relays/${encodeURIComponent(lane)}`;
}

/**
 * Returns the store keys under which an event for a broker can be: `now` when it is due, `unseen` while it is delayed
 * and not indexed yet, and `later` with the index key `due` once a relay has indexed it.
 */
export function eventKeysOf(
  broker: string,
  { topic, id }: EventName,
): Readonly<Record<"now" | "unseen" | "later", string>> & { due(at: number): string } {
  const [lanePrefix, eventKeySuffix] = [
    outboxPrefixOf("lanes", broker),
    `${encodeURIComponent(topic)}/${id}`,
  ];
  return {
    now: `${lanePrefix}${broker === ANY_BROKER ? "" : "now/"}${eventKeySuffix}`,
    unseen: `${lanePrefix}later/${eventKeySuffix}`,
    later: outboxPrefixOf("later", broker) + eventKeySuffix,
    due: (at) => `${duePrefixOf(broker, at)}${eventKeySuffix}`,
  };
}

/** Returns the key prefix in the timer index for the events that are due at the time `at`. */
export function duePrefixOf(broker: string, at: number): string {
  return `${outboxPrefixOf("due", broker)}${String(Math.ceil(at)).padStart(DUE_TIME_DIGITS, "0")}/`;
}

/** Parses a key of the timer index into the due time (`at`) and the key of the delayed event (`later`). */
export function parseDueKey(broker: string, key: string): { readonly at: number; readonly later: string } {
  const keySuffix = key.slice(outboxPrefixOf("due", broker).length);
  return {
    at: Number(keySuffix.slice(0, DUE_TIME_DIGITS)) || 0,
    later: outboxPrefixOf("later", broker) + keySuffix.slice(DUE_TIME_DIGITS + 1),
  };
}

/** Returns the broker name in the key of a lane entry, of a delayed event or of a misdirected event. */
export function brokerOfKey(key: string): string {
  if (key.startsWith(OUTBOX_PREFIXES.shared)) return ANY_BROKER;
  const brokerSegment = key.split("/", 3)[key.startsWith(OUTBOX_PREFIXES.misdirected) ? 2 : 1]!;
  try {
    return decodeURIComponent(brokerSegment);
  } catch {
    return brokerSegment;
  }
}

/** Returns the commit step that adds an event to the lane of its broker. */
export function enqueueStepOf(event: WaitingEvent): KvStep {
  const { topic, header, at } = event;
  // Give a due timer a key that is unique to this occurrence. It must not overwrite an earlier occurrence with the same
  // id that is still waiting for the broker.
  const isDueTimer = at === undefined && header[OCCURRENCE_HEADER] !== undefined;
  const id = isDueTimer ? uniqueIdOf(topic, event)! : event.id;
  const { now, unseen } = eventKeysOf(event.broker ?? ANY_BROKER, { topic, id });
  return { key: at === undefined ? now : unseen, value: encodeOutboxEntry(event) };
}

/**
 * Prepares the steps of several events for one commit. A later step replaces an earlier step with the same key. Each
 * due event gets its sequence number in its key, before the topic, because relays publish the events of one commit in
 * key order.
 */
export function orderStepsForCommit(steps: readonly KvStep[]): readonly KvStep[] {
  if (steps.length < 2) return steps;
  return Array.from(new Map(steps.map((step) => [step.key, step])), ([key, step], index) => ({
    ...step,
    key: key.replace(
      /^muon\.outbox(\.for\/[^/]+\/now)?\//,
      (lane) => `${lane}${String(index).padStart(5, "0")}~`,
    ),
  }));
}

/** Encodes an event as the value of a store entry. */
export function encodeOutboxEntry({ id, topic, key, header, body, time, at }: WaitingEvent): Uint8Array {
  return utf8(JSON.stringify({ id, topic, key, header, body: toBase64(body), time, at }));
}

/** Decodes the value of a store entry. Returns `undefined` if the value is not a valid event. */
export function decodeOutboxEntry(value: Uint8Array): WaitingEvent | undefined {
  try {
    const { body, ...fields } = JSON.parse(text(value));
    return typeof body === "string" ? parseWaitingEvent({ ...fields, body: fromBase64(body) }) : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the event that a commit step writes to an outbox, or `undefined` if the step writes no event. */
export function outboxEventOfStep({ key, value }: KvStep): WaitingEvent | undefined {
  const mayBePublished = [OUTBOX_PREFIXES.shared, OUTBOX_PREFIXES.lanes, OUTBOX_PREFIXES.later].some((
    prefix,
  ) => key.startsWith(prefix));
  return mayBePublished && value ? decodeOutboxEntry(value) : undefined;
}

/**
 * Commits the steps in chunks of the largest size that the store allows. Stops and returns `false` if the condition of
 * a step does not hold.
 */
export async function commitInChunks(kv: Kv, steps: readonly KvStep[]): Promise<boolean> {
  for (let chunkStart = 0; chunkStart < steps.length; chunkStart += kv.can.steps) {
    if (await kv.commit(steps.slice(chunkStart, chunkStart + kv.can.steps)) === undefined) return false;
  }
  return true;
}
