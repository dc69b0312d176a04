/**
 * The entries of an outbox in a key-value store.
 *
 * | key                                       | holds                                                  |
 * | ----------------------------------------- | ------------------------------------------------------ |
 * | `muon.outbox/ID`                          | an event for any broker, as earlier releases write all |
 * | `muon.outbox.for/BROKER/now/TOPIC/ID`     | an event that is due                                   |
 * | `muon.outbox.for/BROKER/later/TOPIC/ID`   | an event for later, until the relay has seen it        |
 * | `muon.outbox.later/BROKER/TOPIC/ID`       | that event from then on                                |
 * | `muon.outbox.due/BROKER/TIME/TOPIC/ID`    | nothing: the index of those events by time             |
 * | `muon.outbox.refused/…`                   | what cannot be published                               |
 * | `muon.outbox.refused/left/SERVICE/…`      | what another service could not publish                 |
 * | `muon.outbox.brokers/BROKER`              | the id of the broker that was last seen at this address |
 * | `muon.outbox.relay`, `….relays/BROKER`    | the leases                                             |
 *
 * Earlier releases publish only the first kind, so they send no event to the wrong broker, and none early.
 *
 * @module
 */

import { OCCURRENCE_HEADER, uniqueIdOf } from "../../runtime/broker/event_identity.ts";
import { ANY_BROKER } from "../../runtime/model/event.ts";
import { fromBase64, text, toBase64, utf8 } from "../../runtime/util/bytes.ts";
import type { Heir } from "./outbox_store.ts";
import { eventFrom, type WaitingEvent } from "./waiting_event.ts";
import type { Kv, KvStep } from "../store/kv.ts";

/** The prefixes of the keys. */
export const OUTBOX = {
  shared: "muon.outbox/",
  lanes: "muon.outbox.for/",
  later: "muon.outbox.later/",
  due: "muon.outbox.due/",
  refused: "muon.outbox.refused/",
  brokers: "muon.outbox.brokers/",
} as const;

/** Digits of a time in the index. */
const DIGITS = 15;

/** What names an event. */
export type EventName = Pick<WaitingEvent, "topic" | "id">;

/** Returns the prefix of a broker's entries of one kind. */
export function prefixOf(kind: "lanes" | "later" | "due", broker: string): string {
  return kind === "lanes" && broker === ANY_BROKER
    ? OUTBOX.shared
    : `${OUTBOX[kind]}${encodeURIComponent(broker)}/`;
}

/** Returns the prefix of the refused events that are left to the service which has written them. */
export function leftPrefixOf({ service, broker }: Heir): string {
  return `${OUTBOX.refused}left/${encodeURIComponent(service)}/${encodeURIComponent(broker)}/`;
}

/** Returns the key of a lane's lease. */
export function leaseKey(lane: string): string {
  return lane === ANY_BROKER ? "muon.outbox.relay" : `muon.outbox.relays/${encodeURIComponent(lane)}`;
}

/** Returns the keys that an event has for a broker. */
export function keysOf(
  broker: string,
  { topic, id }: EventName,
): Readonly<Record<"now" | "unseen" | "later", string>> & { due(at: number): string } {
  const [lane, name] = [prefixOf("lanes", broker), `${encodeURIComponent(topic)}/${id}`];
  return {
    now: `${lane}${broker === ANY_BROKER ? "" : "now/"}${name}`,
    unseen: `${lane}later/${name}`,
    later: prefixOf("later", broker) + name,
    due: (at) => `${duePrefixOf(broker, at)}${name}`,
  };
}

/** Returns how the keys of the index begin for the events that are due at a time. */
export function duePrefixOf(broker: string, at: number): string {
  return `${prefixOf("due", broker)}${String(Math.ceil(at)).padStart(DIGITS, "0")}/`;
}

/** Reads a key of the index: the time, and the key of the event. */
export function dueIn(broker: string, key: string): { readonly at: number; readonly later: string } {
  const rest = key.slice(prefixOf("due", broker).length);
  return {
    at: Number(rest.slice(0, DIGITS)) || 0,
    later: prefixOf("later", broker) + rest.slice(DIGITS + 1),
  };
}

/** Returns the broker of an entry in a lane, or of one for later. */
export function brokerIn(key: string): string {
  if (key.startsWith(OUTBOX.shared)) return ANY_BROKER;
  const name = key.split("/", 2)[1]!;
  try {
    return decodeURIComponent(name);
  } catch {
    return name;
  }
}

/** Returns the step that adds an event to the lane of its broker. */
export function stepOf(event: WaitingEvent): KvStep {
  const { topic, header, at } = event;
  // A timer that is due must not replace an earlier setting that still waits for the broker.
  const isDueTimer = at === undefined && header[OCCURRENCE_HEADER] !== undefined;
  const id = isDueTimer ? uniqueIdOf(topic, event)! : event.id;
  const { now, unseen } = keysOf(event.broker ?? ANY_BROKER, { topic, id });
  return { key: at === undefined ? now : unseen, value: valueOf(event) };
}

/**
 * Prepares the steps of several events for one commit. A later step replaces an earlier step with the same key. Relays take the
 * events of one revision in the order of their keys, so each due event gets its number in front of its topic.
 */
export function inOneCommit(steps: readonly KvStep[]): readonly KvStep[] {
  if (steps.length < 2) return steps;
  return Array.from(new Map(steps.map((step) => [step.key, step])), ([key, step], at) => ({
    ...step,
    key: key.replace(
      /^muon\.outbox(\.for\/[^/]+\/now)?\//,
      (lane) => `${lane}${String(at).padStart(5, "0")}~`,
    ),
  }));
}

/** Encodes an event. */
export function valueOf({ id, topic, key, header, body, time, at }: WaitingEvent): Uint8Array {
  return utf8(JSON.stringify({ id, topic, key, header, body: toBase64(body), time, at }));
}

/** Decodes an event. Returns `undefined` if the value is none. */
export function eventOf(value: Uint8Array): WaitingEvent | undefined {
  try {
    const { body, ...fields } = JSON.parse(text(value));
    return typeof body === "string" ? eventFrom({ ...fields, body: fromBase64(body) }) : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the event that a step writes to an outbox, if it does. */
export function eventIn({ key, value }: KvStep): WaitingEvent | undefined {
  const mayBePublished = [OUTBOX.shared, OUTBOX.lanes, OUTBOX.later].some((prefix) => key.startsWith(prefix));
  return mayBePublished && value ? eventOf(value) : undefined;
}

/** Commits as many steps at a time as the store can. Returns `false` if a condition does not hold. */
export async function commit(kv: Kv, steps: readonly KvStep[]): Promise<boolean> {
  for (let at = 0; at < steps.length; at += kv.can.steps) {
    if (await kv.commit(steps.slice(at, at + kv.can.steps)) === undefined) return false;
  }
  return true;
}
