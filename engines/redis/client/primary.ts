/**
 * Finds the primary among Redis servers, and notices when another server takes over.
 *
 * The support for this in `ioredis` is not used. Its `Cluster` is not needed, because all of muon's keys are on one
 * server, and its Sentinel connections would keep a process alive. Sources:
 * {@link https://redis.io/docs/latest/develop/reference/sentinel-clients/ | Sentinel clients},
 * {@link https://redis.io/docs/latest/commands/cluster-slots/ | CLUSTER SLOTS}.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import type { RedisNode } from "./address.ts";

/** The time between two lookups of the primary, in ms. */
const POLL_INTERVAL = 500;
/** How long to wait after the first response for other servers, which may know of a later failover, in ms. */
const OTHER_RESPONSES_WAIT = 100;
/** The number of servers that each lookup queries. */
const SERVERS_PER_LOOKUP = 3;

/** One server's view of which node is the primary. */
interface PrimaryReport {
  readonly primary: RedisNode;
  /** The configuration epoch, which increases with each failover. */
  readonly epoch: number;
  /** Further servers that can be queried. */
  readonly otherNodes: readonly RedisNode[];
}

/** Queries one server for the primary. */
export type PrimaryQuery = (client: Redis, queriedNode: RedisNode) => Promise<PrimaryReport>;

/** Returns the query that gets the primary with this name from a Sentinel. */
export function sentinelQueryFor(name: string): PrimaryQuery {
  return async (client) => {
    // Read the epoch before the address. A new epoch with an old address would override the servers that have the
    // correct address.
    const [state, [host, port]] = await Promise.all([
      client.call("SENTINEL", "MASTER", name),
      client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name) as Promise<[string, string]>,
    ]);
    return {
      primary: { host, port: Number(port) },
      epoch: Number(fieldsOf(state)["config-epoch"]),
      otherNodes: [],
    };
  };
}

/** Returns the query that gets the primary that serves `key` from a node of a cluster. */
export function clusterQueryFor(key: string): PrimaryQuery {
  type SlotRange = [
    first: number,
    last: number,
    ...nodes: [host: string | null, port: number, id: string, more?: unknown][],
  ];
  return async (client, queriedNode) => {
    const [clusterInfo, slot, slotRanges] = await Promise.all([
      client.call("CLUSTER", "INFO") as Promise<string>,
      client.call("CLUSTER", "KEYSLOT", key) as Promise<number>,
      client.call("CLUSTER", "SLOTS") as Promise<SlotRange[]>,
    ]);
    const nodesOf = ([, , ...nodes]: SlotRange) =>
      nodes.map(([host, port, , nodeMetadata]) => ({
        host: host || queriedNode.host,
        port,
        hostname: fieldsOf(nodeMetadata).hostname as string | undefined,
      }));
    const slotRange = slotRanges.find(([first, last]) => first <= slot && slot <= last);
    if (slotRange === undefined) throw new Error(`CLUSTERDOWN No node serves the slot ${slot}`);
    const clusterEpoch = Number(/cluster_current_epoch:(\d+)/.exec(clusterInfo)?.[1]);
    return { primary: nodesOf(slotRange)[0]!, epoch: clusterEpoch, otherNodes: slotRanges.flatMap(nodesOf) };
  };
}

/** Converts a map reply, which may be a flat list of names and values, to an object. */
export function fieldsOf(reply: unknown): Readonly<Record<string, unknown>> {
  if (!Array.isArray(reply)) return Object(reply);
  return Object.fromEntries(
    reply.flatMap((name, index) => index % 2 === 0 ? [[name, reply[index + 1]]] : []),
  );
}

/** Options of {@link PrimaryTracker}. */
export interface PrimaryTrackerOptions {
  /** The servers to query first. */
  readonly nodes: readonly RedisNode[];
  /** The query that is sent to the servers. */
  readonly query: PrimaryQuery;
  /** Connects to one of the servers. */
  readonly connect: (node: RedisNode) => Promise<Redis>;
  /** Called twice a second with the primary's current address, as `host:port`. */
  readonly onPrimaryFound: (primary: string) => void;
  /** The clock for polling. */
  readonly clock: Clock;
}

/**
 * Tracks the primary by polling a few servers, and other servers if those fail. Its connections do not keep the process
 * alive.
 */
export class PrimaryTracker implements Disposable {
  readonly #options: PrimaryTrackerOptions;
  readonly #closeController = new AbortController();
  /** The known servers, by `host:port`. Servers that have failed come last. */
  readonly #nodes = new Map<string, RedisNode>();
  readonly #clientsByAddress = new Map<string, Promise<Redis>>();
  /** The running query for each server. A server is not queried again before it has responded. */
  readonly #runningQueries = new Map<string, Promise<PrimaryReport>>();

  constructor(options: PrimaryTrackerOptions) {
    this.#options = options;
    for (const node of options.nodes) this.#nodes.set(hostAndPort(node), node);
    void this.#pollPrimary();
  }

  /**
   * Looks up the current primary.
   *
   * @throws The error of the first server, if all queried servers fail.
   */
  async find(): Promise<RedisNode> {
    const { clock } = this.#options;
    const reports: PrimaryReport[] = [];
    const queries = [...this.#nodes].slice(0, SERVERS_PER_LOOKUP).map(async ([name, node]) => {
      if (!this.#runningQueries.has(name)) {
        this.#runningQueries.set(
          name,
          this.#queryNode(node).finally(() => this.#runningQueries.delete(name)),
        );
      }
      reports.push(await this.#runningQueries.get(name)!);
    });
    await Promise.any(queries).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
    await waitAtMost(clock, OTHER_RESPONSES_WAIT, Promise.allSettled(queries));
    const { primary, otherNodes } = reports.reduce((best, report) =>
      report.epoch > best.epoch ? report : best
    );
    const nodeAddresses = new Set([...this.#options.nodes, ...otherNodes].map(hostAndPort));
    for (const name of this.#nodes.keys()) if (!nodeAddresses.has(name)) this.#forgetClient(name);
    for (const node of otherNodes) this.#nodes.set(hostAndPort(node), node);
    return primary;
  }

  [Symbol.dispose](): void {
    this.#closeController.abort();
    for (const name of this.#clientsByAddress.keys()) this.#forgetClient(name);
  }

  async #pollPrimary(): Promise<void> {
    const { clock, onPrimaryFound } = this.#options;
    const { signal } = this.#closeController;
    while (!signal.aborted) {
      // While no server responds, the last known primary stays in use.
      await sleep(clock, POLL_INTERVAL, { signal, background: true }).then(() => this.find())
        .then((primary) => onPrimaryFound(hostAndPort(primary)), () => {});
    }
  }

  async #queryNode(node: RedisNode): Promise<PrimaryReport> {
    this.#closeController.signal.throwIfAborted();
    const nodeAddress = hostAndPort(node);
    if (!this.#clientsByAddress.has(nodeAddress)) {
      this.#clientsByAddress.set(nodeAddress, this.#options.connect(node));
    }
    try {
      const client = await this.#clientsByAddress.get(nodeAddress)!;
      client.stream.unref();
      return await this.#options.query(client, node);
    } catch (error) {
      this.#forgetClient(nodeAddress);
      this.#nodes.set(nodeAddress, node);
      throw error;
    }
  }

  #forgetClient(name: string): void {
    this.#clientsByAddress.get(name)?.then((client) => client.stream.destroy(), () => {});
    this.#clientsByAddress.delete(name);
    this.#nodes.delete(name);
  }
}
