/**
 * Pauses and purges a queue of the `nsq` broker, through the HTTP API of each nsqd that has its channel.
 *
 * @module
 */

import type { QueueControl } from "../../../runtime/broker/queue_control.ts";
import { hostAndPort, type Server } from "../../../runtime/base/system/server_address.ts";
import { EngineError, reasonOf } from "../../../runtime/base/system/server_errors.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { abortAfter } from "../../../runtime/base/system/clock.ts";
import { lookUpNsqd, type LookupOptions } from "./lookup.ts";

/** How long nsqd may take to respond, in ms. */
const REQUEST_TIMEOUT = 5_000;

/** A channel, and where to find the servers that have it. */
export interface NsqChannelOptions extends LookupOptions {
  /** NSQ's name of the topic. */
  readonly topic: string;
  /** The name of the channel. */
  readonly channel: string;
  /** The HTTP addresses of nsqd. If there are none, nsqlookupd is asked for them. */
  readonly httpServers: readonly Server[];
}

/**
 * Returns the operations on a queue, or `undefined` if no nsqd has its channel.
 *
 * @throws {MuonError} `failed_precondition`, if the address does not say where the HTTP API is.
 */
export async function controlNsqQueue(options: NsqChannelOptions): Promise<QueueControl | undefined> {
  const { topic, channel, httpServers, fetch, clock } = options;
  if (httpServers.length + options.servers.length === 0) {
    const detail =
      "This needs the HTTP API of nsqd: add ?http=host:4151 or ?lookupd= to the broker's address";
    throw new MuonError("failed_precondition", detail, { id: "muon.broker" });
  }

  async function request(server: Server, method: "GET" | "POST", path: string): Promise<string> {
    using timeout = abortAfter(clock, REQUEST_TIMEOUT, "it does not respond");
    const query = new URLSearchParams({ format: "json", topic, channel });
    const url = `http${server.secure ? "s" : ""}://${hostAndPort(server)}/${path}?${query}`;
    try {
      const response = await fetch(url, { method, signal: timeout.signal });
      const body = await response.text();
      if (response.ok) return body;
      throw new Error(`it responds with status ${response.status}`);
    } catch (cause) {
      const errorOptions = { engine: "NSQ", servers: hostAndPort(server), cause };
      throw new EngineError("unreachable", `/${path} has failed: ${reasonOf(cause)}`, errorOptions);
    }
  }

  /** Returns the number of the channel's events on a server, or `undefined` if the server lacks the channel. */
  async function countOn(server: Server): Promise<number | undefined> {
    const stats = JSON.parse(await request(server, "GET", "stats")).topics?.[0]?.channels?.[0];
    return stats && stats.depth + stats.deferred_count + stats.in_flight_count;
  }

  const candidates = httpServers.length > 0
    ? httpServers
    : await lookUpNsqd(topic, { ...options, portField: "http_port" });
  const servers: Server[] = [];
  for (const server of new Map(candidates.map((server) => [hostAndPort(server), server])).values()) {
    if (await countOn(server) !== undefined) servers.push(server);
  }
  if (servers.length === 0) return undefined;
  const count = async (): Promise<number> =>
    (await Promise.all(servers.map(countOn))).reduce((sum: number, count = 0) => sum + count, 0);
  const postToAll = async (action: string): Promise<void> =>
    void await Promise.all(servers.map((server) => request(server, "POST", `channel/${action}`)));
  return {
    setPaused: (isPaused) => postToAll(isPaused ? "pause" : "unpause"),
    count,
    async purge() {
      const purgedCount = await count();
      await postToAll("empty");
      return purgedCount;
    },
  };
}
