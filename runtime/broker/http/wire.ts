/**
 * Where the HTTP broker's subscriptions are in the registry. The format is Go Micro's since v2.5.
 * Source: go-micro `broker/http.go`.
 *
 * @module
 */

import { isHostPort } from "../../base/system/host_port.ts";
import { BROKER_SERVICE, type Node, type ServiceRecord } from "../../base/model/record/record.ts";

/** Version that means "no queue". Any other version is the name of a queue. */
export const BROADCAST = "ff.http.broadcast";
/**
 * How long a subscription's registry entry lives without renewal, in ms. The same as in Go Micro. If a registry comes back
 * without a known subscription, a publisher keeps that subscription for this time, too.
 */
export const LEASE = 60_000;

/** A subscription, as listed in the registry. */
export interface Subscriber {
  /** Its id, `<topic>-<uuid>`. Anyone who knows it can deliver to the subscription. */
  readonly id: string;
  /** Its topic. */
  readonly topic: string;
  /** Its queue. `undefined`: it receives every message. */
  readonly queue: string | undefined;
  /** Address of its process, `host:port`. */
  readonly address: string;
  /** Whether its process uses TLS. */
  readonly secure: boolean;
  /** URL to which its messages are sent. */
  readonly url: string;
}

/** Adds the URL to a subscription. */
export function subscriberAt(about: Omit<Subscriber, "url">): Subscriber {
  const { id, address, secure } = about;
  return { ...about, url: `${secure ? "https" : "http"}://${address}/?id=${encodeURIComponent(id)}` };
}

/** Returns the registry record of a subscription. */
export function recordOf({ id, topic, queue, address, secure }: Subscriber): ServiceRecord {
  return {
    name: BROKER_SERVICE,
    version: queue ?? BROADCAST,
    metadata: {},
    endpoints: [],
    nodes: [{ id, address, metadata: { broker: "http", topic, secure: String(secure) } }],
  };
}

/** Returns the subscription that a node describes. `undefined`: it belongs to another broker, or has no `host:port`. */
export function subscriberOf({ version }: ServiceRecord, node: Node): Subscriber | undefined {
  const { broker, topic, secure } = node.metadata;
  if (broker !== "http" || topic === undefined || !isHostPort(node.address)) return undefined;
  return subscriberAt({
    id: node.id,
    topic,
    queue: version === BROADCAST ? undefined : version,
    address: node.address,
    secure: secure === "true",
  });
}

/** Returns the subscription's id from the path and query of a delivery. `undefined`: the request is not a delivery. */
export function idOf(path: string): string | undefined {
  if (!path.startsWith("/?")) return undefined;
  // Fast path: the query has only an id, without characters that need decoding.
  if (path.startsWith("/?id=") && !/[&%+#]/.test(path)) return path.slice(5);
  return new URLSearchParams(path.slice(2)).get("id") ?? undefined;
}

/**
 * Returns the maximum size of a delivery for messages of up to `maxMessage` bytes. Base64 needs 4 bytes for 3, and
 * there are headers.
 */
export function deliveryLimit(maxMessage: number): number {
  return Math.ceil(maxMessage / 3) * 4 + 65_536;
}
