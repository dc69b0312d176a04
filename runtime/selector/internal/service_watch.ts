/**
 * Watches the nodes of one service in a registry.
 *
 * @module
 */

import { abortAfter, type Timer } from "../../base/system/clock.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import { UNLISTED } from "../../base/model/record/foreign_nodes.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Random } from "../../base/system/random.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { applyChange } from "../../base/model/record/record_set.ts";
import { GRACE, RecordWatch } from "../../base/model/record/record_watch.ts";
import type { Registry } from "../../registry/registry.ts";
import { usableRecords } from "../../base/model/record/validate_records.ts";
import { CandidateGroup, type CandidateGroupOptions } from "./candidates.ts";
import { MissingNodes } from "./missing_nodes.ts";
import { ReadinessProbes, type ReadinessProbesOptions } from "./readiness_probes.ts";

/** Longest that {@link ServiceWatch.refresh} waits for the registry, in ms. */
const REFRESH = 1_000;

/** What a {@link ServiceWatch} needs. */
export interface ServiceWatchOptions extends CandidateGroupOptions {
  /** Name of the service. */
  readonly service: string;
  /** Registry that lists its nodes. */
  readonly registry: Registry;
  /** Adds jitter to the restarts of a watch. */
  readonly random: Random;
  /** Gets a line when the registry becomes unreachable, and when it is back. */
  readonly log: Logger;
  /** Asks nodes whose records cannot say whether they are ready. @default {such nodes count as ready} */
  readonly probing?: Pick<ReadinessProbesOptions, "ask" | "results"> | undefined;
}

/** Watches one service in a registry, and keeps the health of its nodes. */
export class ServiceWatch implements AsyncDisposable {
  /** The nodes. */
  readonly nodes: CandidateGroup;
  /** Resolves when the nodes are known; rejects if the registry becomes unreachable before. */
  readonly first: Promise<void>;
  /** Whether a node was picked since this was last set to `false`. */
  used = true;
  readonly #options: ServiceWatchOptions;
  readonly #watch: RecordWatch;
  readonly #controller = new AbortController();
  /** The latest records of the watch. */
  #watched: readonly ServiceRecord[] = [];
  /** These records, with what {@link ServiceWatch.refresh} has found. */
  #listed: readonly ServiceRecord[] = [];
  #probes: ReadinessProbes | undefined;
  #missing: MissingNodes | undefined;
  /** Resolves at the next change of the nodes, if a call waits for it. */
  #change: PromiseWithResolvers<void> | undefined;
  #known = false;
  #refreshing: Promise<void> | undefined;
  /** Drops nodes that only {@link ServiceWatch.refresh} has found. */
  #expiry: Timer | undefined;

  constructor(options: ServiceWatchOptions) {
    this.#options = options;
    this.nodes = new CandidateGroup({ ...options, removed: (node) => this.#missingNodes()?.add(node) });
    this.#watch = new RecordWatch({
      ...options,
      changed: (_, records) => {
        this.#expiry?.cancel();
        this.#watched = records;
        this.#set(records);
      },
    });
    this.first = this.#watch.first.then(async () => {
      if (this.#probes !== undefined) await this.#probes.settled();
      this.#known = true;
    }, (why) => {
      throw lost(options, why);
    });
    this.first.catch(() => {});
  }

  /** Whether the nodes are known. */
  get known(): boolean {
    return this.#known;
  }

  /** For how long the registry has been unreachable, in ms; 0: it is reachable. */
  get away(): number {
    return this.#watch.away;
  }

  /**
   * If no node is left, but the registry may have lost one that answers, resolves when that is known or there is a node.
   * Otherwise returns `undefined`.
   */
  undecided(): Promise<void> | undefined {
    const answer = this.nodes.size === 0 ? this.#missing?.nextAnswer : undefined;
    if (answer === undefined) return undefined;
    this.#change ??= Promise.withResolvers();
    return Promise.race([answer, this.#change.promise]).then(() => this.undecided());
  }

  #missingNodes(): MissingNodes | undefined {
    const { probing, clock, log } = this.#options;
    if (probing === undefined) return undefined;
    return this.#missing ??= new MissingNodes({
      ask: probing.ask,
      clock,
      log,
      signal: this.#controller.signal,
      isAway: () => this.away > 0,
      isEmpty: () => this.nodes.size === 0,
      changed: () => this.#set(this.#listed),
    });
  }

  /** Reads the registry, and adds nodes that the watch has not reported yet. Calls at the same time share one request. */
  refresh(): Promise<void> {
    return this.#refreshing ??= this.#refresh().finally(() => this.#refreshing = undefined);
  }

  async #refresh(): Promise<void> {
    const { service, registry, clock, log } = this.#options;
    const watched = this.#watched;
    using late = abortAfter(clock, REFRESH, `no response within ${REFRESH} ms`);
    try {
      const signal = AbortSignal.any([late.signal, this.#controller.signal]);
      const read = await untilAborted(Promise.resolve(registry.getService(service, { signal })), signal);
      // What the watch has reported since may be newer.
      if (watched === this.#watched) this.#add(usableRecords(read, { from: registry, log }));
    } catch (error) {
      log.debug("the nodes of a service cannot be read again", { service, registry: registry.name, error });
    }
  }

  #set(records: readonly ServiceRecord[]): void {
    const { registry, probing, clock } = this.#options;
    this.#listed = records;
    this.nodes.set(this.#missing?.addTo(records) ?? records);
    this.#change?.resolve();
    this.#change = undefined;
    if (probing === undefined) return;
    if (registry.readOnly || records.some(({ metadata }) => metadata[UNLISTED] === "true")) {
      this.#probes ??= new ReadinessProbes({ ...probing, nodes: this.nodes, registry, clock });
    }
    this.#probes?.update();
  }

  #add(read: readonly ServiceRecord[]): void {
    const { service: name, clock } = this.#options;
    const known = new Set(this.nodes.all.map(({ node, service }) => placeOf(service, node.id, node.address)));
    const found = read.filter((record) =>
      record.name === name && record.nodes.some(({ id, address }) => !known.has(placeOf(record, id, address)))
    );
    if (found.length === 0) return;
    let records = this.#watched;
    for (const record of found) records = applyChange(records, { type: "update", service: record });
    this.#set(records);
    // The watch never reports a node that came and went between two polls.
    this.#expiry?.cancel();
    this.#expiry = clock.after(GRACE, () => this.#set(this.#watched));
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#controller.abort();
    this.#probes?.stop();
    this.#expiry?.cancel();
    return this.#watch[Symbol.asyncDispose]();
  }
}

function placeOf({ version }: ServiceRecord, id: string, address: string): string {
  return JSON.stringify([version, id, address]);
}

function lost({ service, registry }: ServiceWatchOptions, why: unknown): MuonError {
  if (why instanceof MuonError && why.status !== "canceled") {
    return new MuonError(
      why.status,
      `The nodes of service "${service}" cannot be looked up: ${why.detail}`,
      {
        id: "muon.selector",
        where: { service },
        notProcessed: true,
        cause: why,
      },
    );
  }
  return new MuonError(
    "unavailable",
    `The nodes of service "${service}" cannot be looked up in the ${registry.name} registry: ` +
      (why === undefined ? "its watch ended" : messageOf(why)),
    { id: "muon.selector", where: { service }, notProcessed: true, cause: why },
  );
}
