/**
 * The formats that `muon os` and a service on the edge use for pushing events: the signed list of subscriptions in the
 * service's record, and the push requests and responses.
 *
 * @module
 */

import type { BrokerAbilities, Receipt, SubscribeOptions } from "../../runtime/broker/broker.ts";
import type { EdgeKey } from "../../runtime/base/system/edge_key.ts";

/**
 * The HTTP method and path at which the edge receives events. No call uses the method PUT, so a gateway cannot be
 * tricked into sending such a request.
 */
export const PUSH_ROUTE = { method: "PUT", path: "/.muon/push" } as const;

/** The keys under which a node's metadata holds the list of subscriptions and its signature. */
const METADATA_KEYS = { text: "muon.push", signature: "muon.push.signature" } as const;

/** A subscription, as a service on the edge announces it to `muon os`. */
export interface AnnouncedSubscription {
  /** The topic, or a pattern. */
  readonly topic: string;
  /** The name of the subscription's first method. Together with the service name, it identifies the subscription. */
  readonly member: string;
  /** The options with which `muon os` subscribes at the broker. */
  readonly options: SubscribeOptions;
  /** The sum of the timeouts of the subscription's handlers, in ms. */
  readonly timeout: number;
}

/** The subscriptions that one service at one address announces to `muon os`. */
export interface SubscriptionAnnouncement {
  /** Name of the service. */
  readonly service: string;
  /** The namespace of the service, or an empty string if it has none. */
  readonly namespace: string;
  /** The `host:port` of the service. */
  readonly address: string;
  /** Whether to use TLS. */
  readonly secure: boolean;
  /** When the announcement was signed, in ms since the epoch. The latest announcement wins. */
  readonly time: number;
  /** When the service's record expires, in ms since the epoch. After that time, a copy of the announcement is not valid. */
  readonly until: number;
  /** The subscriptions. */
  readonly subscriptions: readonly AnnouncedSubscription[];
}

/** An event that `muon os` pushes to the edge. */
export interface PushedEvent {
  /** Name of the service. */
  readonly service: string;
  /** The name of the subscription, as {@link subscriptionName} returns it. */
  readonly subscription: string;
  /** The topic that the event was published to. */
  readonly topic: string;
  /** Number of this delivery, from 1. */
  readonly attempt: number;
  /**
   * Whether `muon os` and its broker honour `counted: false` in the response, which postpones the event without
   * counting an attempt. @default {false}
   */
  readonly canPostpone?: boolean | undefined;
  /** The message, with its body in base64. */
  readonly message: {
    readonly id: string;
    readonly key?: string | undefined;
    readonly header: Readonly<Record<string, string>>;
    readonly body: string;
  };
}

/** The body of a push request. A request without an event checks whether the edge is up. */
export interface PushRequest {
  /** The event. @default {none} */
  readonly event?: PushedEvent;
  /** Whether the edge should write its records to the registry again. @default {false} */
  readonly register?: boolean;
}

/** The body of the response to a push request. The result `unknown` means that this deployment has no such subscription. */
export type PushResponse =
  | { readonly result: "up" | "handled" | "unknown" }
  | { readonly result: "retry"; readonly delay: number; readonly counted?: boolean | undefined }
  | { readonly result: "dead_letter" | "failed"; readonly reason: string };

/**
 * Returns the name that identifies a subscription within its service. A subscription with a queue keeps its name when
 * its method is renamed.
 */
export function subscriptionName({ topic, member, options: { queue } }: AnnouncedSubscription): string {
  return JSON.stringify(queue === undefined ? [topic, null, member] : [topic, queue]);
}

/** Signs an announcement, and returns the node metadata that carries it. */
export async function signAnnouncement(
  announcement: SubscriptionAnnouncement,
  key: EdgeKey,
): Promise<Record<string, string>> {
  const announcementJson = JSON.stringify(
    announcement,
    function (this: Record<string, unknown>, name, value) {
      return this[name] instanceof Date ? this[name].getTime() : value;
    },
  );
  return {
    [METADATA_KEYS.text]: announcementJson,
    [METADATA_KEYS.signature]: await key.sign(`subscriptions ${announcementJson}`),
  };
}

/** Returns the part of a node's metadata that announces subscriptions; `undefined` if it has none. */
export function announcementIn(
  metadata: Readonly<Record<string, string>>,
): Record<string, string> | undefined {
  const [announcementJson, signature = ""] = [
    metadata[METADATA_KEYS.text],
    metadata[METADATA_KEYS.signature],
  ];
  return announcementJson === undefined
    ? undefined
    : { [METADATA_KEYS.text]: announcementJson, [METADATA_KEYS.signature]: signature };
}

/** Parses the announcement in a node's metadata. Returns `undefined` if the announcement is not signed with the key. */
export async function verifiedAnnouncement(
  metadata: Readonly<Record<string, string>>,
  key: EdgeKey,
): Promise<SubscriptionAnnouncement | undefined> {
  const [announcementJson = "", signature = ""] = [
    metadata[METADATA_KEYS.text],
    metadata[METADATA_KEYS.signature],
  ];
  if (!await key.verify(`subscriptions ${announcementJson}`, signature)) return undefined;
  // Restore `Infinity`, which JSON writes as `null`.
  return JSON.parse(announcementJson, (_, value) => value ?? Infinity);
}

/** The description of the broker of `muon os`, which is the output of `Event.Abilities`. */
export interface OsBroker {
  /** The name of the broker's plugin. */
  readonly name: string;
  /** The name and address of the broker, in the format that outboxes store. */
  readonly place: string;
  /** The abilities of the broker. */
  readonly can: BrokerAbilities;
}

/**
 * The output of `Event.Publish`. A refused message is returned as a value, because a thrown error would lose its class
 * on the way to the caller.
 */
export type EventPublishOutput = Receipt | { readonly refused: string };
