/**
 * Finds the primary among Redis servers, and notices when another one takes over. All of muon's keys are on one server,
 * so the `Cluster` of `ioredis` is not needed; and its Sentinel connections would keep a process alive.
 * Sources: {@link https://redis.io/docs/latest/develop/reference/sentinel-clients/ | Sentinel clients},
 * {@link https://redis.io/docs/latest/commands/cluster-slots/ | CLUSTER SLOTS}.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { hostAndPort } from "../../../runtime/engine_support/address.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/system/clock.ts";
import type { Node } from "./address.ts";

/** Time between two questions, in ms. */
const POLL = 500;
/** How long the first response waits for others, which may know of a later failover, in ms. */
const OTHERS = 100;
/** Number of servers that are asked. */
const ASKED = 3;

/** What one server knows. */
interface Report {
  readonly primary: Node;
  /** Grows with each failover. */
  readonly epoch: number;
  /** More servers that can be asked. */
  readonly others: readonly Node[];
}

/** Asks one server. */
export type Question = (client: Redis, asked: Node) => Promise<Report>;

/** Asks a Sentinel for the primary with a name. */
export function askSentinel(name: string): Question {
  return async (client) => {
    // The epoch first: with an older address, it would outvote those who know better.
    const [state, [host, port]] = await Promise.all([
      client.call("SENTINEL", "MASTER", name),
      client.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name) as Promise<[string, string]>,
    ]);
    return {
      primary: { host, port: Number(port) },
      epoch: Number(fieldsOf(state)["config-epoch"]),
      others: [],
    };
  };
}

/** Asks a node of a cluster for the primary that has a key. */
export function askCluster(key: string): Question {
  type Range = [
    first: number,
    last: number,
    ...nodes: [host: string | null, port: number, id: string, more?: unknown][],
  ];
  return async (client, asked) => {
    const [info, slot, ranges] = await Promise.all([
      client.call("CLUSTER", "INFO") as Promise<string>,
      client.call("CLUSTER", "KEYSLOT", key) as Promise<number>,
      client.call("CLUSTER", "SLOTS") as Promise<Range[]>,
    ]);
    const nodesOf = ([, , ...nodes]: Range) =>
      nodes.map(([host, port, , more]) => ({
        host: host || asked.host,
        port,
        hostname: fieldsOf(more).hostname as string | undefined,
      }));
    const range = ranges.find(([first, last]) => first <= slot && slot <= last);
    if (range === undefined) throw new Error(`CLUSTERDOWN No node serves the slot ${slot}`);
    const epoch = Number(/cluster_current_epoch:(\d+)/.exec(info)?.[1]);
    return { primary: nodesOf(range)[0]!, epoch, others: ranges.flatMap(nodesOf) };
  };
}

/** Returns a reply that is a map as an object. */
export function fieldsOf(reply: unknown): Readonly<Record<string, unknown>> {
  if (!Array.isArray(reply)) return Object(reply);
  return Object.fromEntries(reply.flatMap((name, at) => at % 2 === 0 ? [[name, reply[at + 1]]] : []));
}

/** Options of {@link Primary}. */
export interface PrimaryOptions {
  /** The servers to ask first. */
  readonly nodes: readonly Node[];
  /** What they are asked. */
  readonly question: Question;
  /** Connects to one of them. */
  readonly connect: (node: Node) => Promise<Redis>;
  /** Told twice a second where the primary is, as `host:port`. */
  readonly found: (primary: string) => void;
  /** Clock. */
  readonly clock: Clock;
}

/** Asks a few servers, and others if they fail. Its connections do not keep the process alive. */
export class Primary implements Disposable {
  readonly #options: PrimaryOptions;
  readonly #closing = new AbortController();
  /** The servers by `host:port`; those that failed are last. */
  readonly #nodes = new Map<string, Node>();
  readonly #clients = new Map<string, Promise<Redis>>();
  /** A silent server is not asked again before it has responded. */
  readonly #asking = new Map<string, Promise<Report>>();

  constructor(options: PrimaryOptions) {
    this.#options = options;
    for (const node of options.nodes) this.#nodes.set(hostAndPort(node), node);
    void this.#follow();
  }

  /**
   * Returns the primary.
   *
   * @throws The error of the first server, if all fail.
   */
  async find(): Promise<Node> {
    const { clock } = this.#options;
    const reports: Report[] = [];
    const questions = [...this.#nodes].slice(0, ASKED).map(async ([name, node]) => {
      if (!this.#asking.has(name)) {
        this.#asking.set(
          name,
          this.#ask(node).finally(() => this.#asking.delete(name)),
        );
      }
      reports.push(await this.#asking.get(name)!);
    });
    await Promise.any(questions).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
    await waitAtMost(clock, OTHERS, Promise.allSettled(questions));
    const { primary, others } = reports.reduce((best, report) => report.epoch > best.epoch ? report : best);
    const names = new Set([...this.#options.nodes, ...others].map(hostAndPort));
    for (const name of this.#nodes.keys()) if (!names.has(name)) this.#forget(name);
    for (const node of others) this.#nodes.set(hostAndPort(node), node);
    return primary;
  }

  [Symbol.dispose](): void {
    this.#closing.abort();
    for (const name of this.#clients.keys()) this.#forget(name);
  }

  async #follow(): Promise<void> {
    const { clock, found } = this.#options;
    const { signal } = this.#closing;
    while (!signal.aborted) {
      // While nobody responds, the last primary counts.
      await sleep(clock, POLL, { signal, background: true }).then(() => this.find())
        .then((primary) => found(hostAndPort(primary)), () => {});
    }
  }

  async #ask(node: Node): Promise<Report> {
    this.#closing.signal.throwIfAborted();
    const name = hostAndPort(node);
    if (!this.#clients.has(name)) this.#clients.set(name, this.#options.connect(node));
    try {
      const client = await this.#clients.get(name)!;
      client.stream.unref();
      return await this.#options.question(client, node);
    } catch (error) {
      this.#forget(name);
      this.#nodes.set(name, node);
      throw error;
    }
  }

  #forget(name: string): void {
    this.#clients.get(name)?.then((client) => client.stream.destroy(), () => {});
    this.#clients.delete(name);
    this.#nodes.delete(name);
  }
}
