/**
 * Keeps nodes whose records have expired because they cannot reach the registry. A record that is gone may also have been
 * removed on purpose. Only the node knows which, so it is asked.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { isObject, type Node, type ServiceRecord } from "../model/record/record.ts";
import { applyChange } from "../model/record/record_set.ts";
import { type Clock, sleep } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { NodeState } from "./node_state.ts";
import type { AskHealth } from "./readiness_probes.ts";

/** Time between two questions to a node that is kept, in ms. */
export const ASK_AGAIN = 5_000;
/**
 * How long a node has for its answer, in ms. A question keeps the process alive, so only the last node of a service gets
 * as long as muon.v1 keeps the connection to a node that is blocked.
 */
const ANSWER = { usual: 2_000, ofLast: 30_000 } as const;
/** A node that needs longer for its answer was blocked, in ms. */
const BLOCKED = 500;
/** Time in which the record of a node that was blocked comes back, in ms. */
const RETURN = 3_000;

/** Options of {@link MissingNodes}. */
export interface MissingNodesOptions {
  /** Asks a node. */
  readonly ask: AskHealth;
  /** Times the questions. */
  readonly clock: Clock;
  /** Gets a line for each node that is kept. */
  readonly log: Logger;
  /** Whether this process cannot reach the registry, so that it would not see a record come back. */
  readonly isAway: () => boolean;
  /** Whether the service has no node left. */
  readonly isEmpty: () => boolean;
  /** Called when a node is kept, or no longer is. */
  readonly changed: () => void;
  /** Ends all questions. */
  readonly signal: AbortSignal;
}

/** The nodes of one service that this client has called, and that the registry no longer lists. */
export class MissingNodes {
  readonly #options: MissingNodesOptions;
  /** A record for each node that is kept, by its address. */
  readonly #kept = new Map<string, ServiceRecord>();
  /** The nodes that were kept, and are not asked again when they are dropped. */
  readonly #dropped = new WeakSet<Node>();
  readonly #asking = new Set<Promise<void>>();

  constructor(options: MissingNodesOptions) {
    this.#options = options;
  }

  /** Resolves when one of the nodes has been decided on; `undefined` if all have. */
  get nextAnswer(): Promise<void> | undefined {
    return this.#asking.size === 0 ? undefined : Promise.race(this.#asking);
  }

  /** Asks a node that the registry has removed, if it runs muon and wrote the record itself. */
  add(node: NodeState): void {
    const { muon, registry } = node.node.metadata;
    if (muon === undefined || registry === undefined || node.respondedAt === -Infinity) return;
    if (this.#dropped.delete(node.node)) return;
    const asking: Promise<void> = this.#decide(node).catch(() => {}).finally(() =>
      this.#asking.delete(asking)
    );
    this.#asking.add(asking);
  }

  /** Returns the registry's records together with the kept nodes. A node whose address is listed again is not kept. */
  addTo(records: readonly ServiceRecord[]): readonly ServiceRecord[] {
    let all = records;
    for (const [address, service] of this.#kept) {
      if (records.some(({ nodes }) => nodes.some((node) => node.address === address))) {
        this.#kept.delete(address);
      } else all = applyChange(all, { type: "update", service });
    }
    return all;
  }

  async #decide(missing: NodeState): Promise<void> {
    const { clock, log, isEmpty, changed, signal } = this.#options;
    const { node, service } = missing;
    const began = clock.now();
    if (!await this.#hasLostRegistry(missing, isEmpty() ? ANSWER.ofLast : ANSWER.usual)) {
      // Gossip removes a node that is blocked, and takes it back when it wakes up. Calls can wait for that.
      if (isEmpty() && clock.now() - began > BLOCKED) await sleep(clock, RETURN, { signal });
      return;
    }
    const record = { ...service, nodes: [node] };
    this.#kept.set(node.address, record);
    changed();
    if (this.#kept.get(node.address) !== record) return;
    log.warn("node kept without a record, as it could not renew the record in time", {
      service: service.name,
      node: node.id,
      address: node.address,
    });
    void this.#keep(missing, record).catch(() => {}).then(() => this.#drop(record));
  }

  /** Resolves when the record is back. Also if it should be: the node has said twice that it reaches the registry. */
  async #keep(missing: NodeState, record: ServiceRecord): Promise<void> {
    const { clock, isAway, signal } = this.#options;
    for (let reaches = 0; reaches < 2;) {
      await sleep(clock, ASK_AGAIN, { signal, background: true });
      if (this.#kept.get(missing.node.address) !== record) return;
      const hasLost = await this.#hasLostRegistry(missing, ANSWER.usual).catch((error) => {
        // A node that is only busy stays. If it is gone, the question ends in another way.
        if (MuonError.from(error).status === "deadline_exceeded") return true;
        throw error;
      });
      reaches = hasLost || isAway() ? 0 : reaches + 1;
    }
  }

  #drop(record: ServiceRecord): void {
    const node = record.nodes[0]!;
    if (this.#kept.get(node.address) !== record) return;
    this.#kept.delete(node.address);
    this.#dropped.add(node);
    this.#options.changed();
  }

  /** @throws If the node does not answer, or does not want calls. */
  async #hasLostRegistry(missing: NodeState, timeout: number): Promise<boolean> {
    const health = await this.#options.ask(missing, { timeout, endsWhenGone: true });
    this.#options.signal.throwIfAborted();
    if (!isObject(health) || health.status !== "ok" || health.unready !== undefined) {
      throw new Error("the node is not ready");
    }
    return health.unregistered === true;
  }
}
