/**
 * What `muon os` and a service on the edge exchange so that events are pushed: the signed list of subscriptions in the
 * record, and the requests.
 *
 * @module
 */

import type { SubscribeOptions } from "../broker/broker.ts";
import type { EdgeKey } from "../system/edge_key.ts";

/** Where the edge takes events. No call has this method, so no gateway can be made to send one. */
export const PUSH = { method: "PUT", path: "/.muon/push" } as const;

/** Keys in the metadata of a node. */
const KEYS = { text: "muon.push", signature: "muon.push.signature" } as const;

/** A subscription, as `muon os` needs it. */
export interface Announced {
  /** The topic, or a pattern. */
  readonly topic: string;
  /** Its first method. With the service, this names the subscription. */
  readonly member: string;
  /** What it asks of the broker. */
  readonly options: SubscribeOptions;
  /** How long its handlers may take together, in ms. */
  readonly timeout: number;
}

/** The subscriptions of one service at one place. */
export interface Announcement {
  /** Name of the service. */
  readonly service: string;
  /** Its namespace; empty: none. */
  readonly namespace: string;
  /** Its `host:port`. */
  readonly address: string;
  /** Whether to use TLS. */
  readonly secure: boolean;
  /** When it was signed, in ms since the epoch. The latest holds. */
  readonly time: number;
  /** When its record expires. A copy is worthless after that. */
  readonly until: number;
  /** The subscriptions. */
  readonly subscriptions: readonly Announced[];
}

/** An event on its way to the edge. */
export interface PushedEvent {
  /** Name of the service. */
  readonly service: string;
  /** Names the subscription, as {@link subscriptionName}. */
  readonly subscription: string;
  /** Topic it was published to. */
  readonly topic: string;
  /** Number of this delivery, from 1. */
  readonly attempt: number;
  /** Whether `muon os` and its broker follow `counted: false` in the response. @default {false} */
  readonly canPostpone?: boolean | undefined;
  /** The message, with its body in base64. */
  readonly message: {
    readonly id: string;
    readonly key?: string | undefined;
    readonly header: Readonly<Record<string, string>>;
    readonly body: string;
  };
}

/** The body of a request. Without an event, it asks whether the edge is up. */
export interface PushRequest {
  /** The event. @default {none} */
  readonly event?: PushedEvent;
  /** Whether the edge should register anew. @default {false} */
  readonly register?: boolean;
}

/** The body of a response. `unknown`: this deployment has no such subscription. */
export type PushResponse =
  | { readonly result: "up" | "handled" | "unknown" }
  | { readonly result: "retry"; readonly delay: number; readonly counted?: boolean | undefined }
  | { readonly result: "dead_letter" | "failed"; readonly reason: string };

/** Names a subscription within its service. One with a queue keeps its name when its method is renamed. */
export function subscriptionName({ topic, member, options: { queue } }: Announced): string {
  return JSON.stringify(queue === undefined ? [topic, null, member] : [topic, queue]);
}

/** Returns the metadata for an announcement. */
export async function announce(announcement: Announcement, key: EdgeKey): Promise<Record<string, string>> {
  const text = JSON.stringify(announcement, function (this: Record<string, unknown>, name, value) {
    return this[name] instanceof Date ? this[name].getTime() : value;
  });
  return { [KEYS.text]: text, [KEYS.signature]: await key.sign(`subscriptions ${text}`) };
}

/** Returns the part of a node's metadata that announces subscriptions; `undefined` if it has none. */
export function announcementIn(
  metadata: Readonly<Record<string, string>>,
): Record<string, string> | undefined {
  const [text, signature = ""] = [metadata[KEYS.text], metadata[KEYS.signature]];
  return text === undefined ? undefined : { [KEYS.text]: text, [KEYS.signature]: signature };
}

/** Reads an announcement; `undefined` if it is not signed with the key. */
export async function verified(
  metadata: Readonly<Record<string, string>>,
  key: EdgeKey,
): Promise<Announcement | undefined> {
  const [text = "", signature = ""] = [metadata[KEYS.text], metadata[KEYS.signature]];
  if (!await key.verify(`subscriptions ${text}`, signature)) return undefined;
  // JSON writes Infinity as null.
  return JSON.parse(text, (_, value) => value ?? Infinity);
}
