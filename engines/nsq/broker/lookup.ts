/**
 * Queries nsqlookupd for all nsqd servers, or for the servers that have a given topic.
 *
 * @module
 */

import { hostAndPort, type Server } from "../../../runtime/base/system/server_address.ts";
import { EngineError, reasonOf } from "../../../runtime/base/system/server_errors.ts";
import { abortAfter, type Clock } from "../../../runtime/base/system/clock.ts";

/** How long nsqlookupd may take to respond, in ms. */
const LOOKUP_TIMEOUT = 5_000;

/** Options of {@link lookUpNsqd}. */
export interface LookupOptions {
  /** The nsqlookupd servers to query. */
  readonly servers: readonly Server[];
  /** The `fetch` function that sends the requests. */
  readonly fetch: typeof globalThis.fetch;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Which port of each nsqd to return. @default {"tcp_port"} */
  readonly portField?: "tcp_port" | "http_port";
}

/**
 * Returns the nsqd servers that any nsqlookupd reports. Every nsqlookupd is queried, because they do not share their
 * data.
 *
 * @param topic The topic that the servers must have, or `undefined` for all servers.
 * @throws {EngineError} If nsqlookupd servers are configured, and none of them responds.
 */
export async function lookUpNsqd(
  topic: string | undefined,
  options: LookupOptions,
): Promise<readonly Server[]> {
  const results = await Promise.allSettled(
    options.servers.map((server) => queryLookupd(server, topic, options)),
  );
  const rejectedResults = results.filter((result) => result.status === "rejected");
  if (rejectedResults.length === 0 || rejectedResults.length < results.length) {
    return results.flatMap((result) => result.status === "fulfilled" ? result.value : []);
  }
  const { reason: cause } = rejectedResults[0]!;
  const lookupTarget = topic === undefined ? "the nsqd" : `"${topic}"`;
  throw new EngineError("unreachable", `nsqlookupd cannot look up ${lookupTarget}: ${reasonOf(cause)}`, {
    engine: "NSQ",
    servers: options.servers.map(hostAndPort).join(", "),
    cause,
  });
}

/**
 * Returns all nsqd servers, in the same order for every process.
 *
 * @throws {EngineError} If no nsqlookupd responds, or none knows any nsqd.
 */
export async function lookUpAllNsqd(options: LookupOptions): Promise<readonly Server[]> {
  const foundServers = await lookUpNsqd(undefined, options);
  if (foundServers.length > 0) {
    return foundServers.toSorted((a, b) => hostAndPort(a) < hostAndPort(b) ? -1 : 1);
  }
  const serverList = options.servers.map(hostAndPort).join(", ");
  throw new EngineError("unreachable", "nsqlookupd knows no nsqd", { engine: "NSQ", servers: serverList });
}

async function queryLookupd(
  server: Server,
  topic: string | undefined,
  { fetch, clock, portField = "tcp_port" }: LookupOptions,
): Promise<readonly Server[]> {
  using timeout = abortAfter(clock, LOOKUP_TIMEOUT, "it does not respond");
  const path = topic === undefined ? "nodes" : `lookup?topic=${topic}`;
  const url = `http${server.secure ? "s" : ""}://${hostAndPort(server)}/${path}`;
  const response = await fetch(url, { signal: timeout.signal });
  const { producers, message } = Object(await response.json());
  if (message === "TOPIC_NOT_FOUND") return [];
  if (!Array.isArray(producers)) {
    throw new Error(`it responds with status ${response.status}, and no producers`);
  }
  return producers.map(({ broadcast_address: host, [portField]: port }) => ({ host, port, secure: false }))
    .filter(({ host, port }) => typeof host === "string" && host !== "" && port > 0 && port < 65_536);
}
