/**
 * The selector: picks among the nodes that a registry lists.
 *
 * @module
 */

import { mayRunElsewhere } from "../base/system/namespace.ts";
import { captureContext } from "../base/system/async_context.ts";
import { abortAfter, type Timer } from "../base/system/clock.ts";
import { MuonError } from "../base/model/errors.ts";
import { untilAborted } from "../base/util/async.ts";
import { type Logger, SILENT } from "../base/log/log.ts";
import type { Platform, RunInContext, System } from "../base/system/platform.ts";
import { below } from "../base/system/random.ts";
import { BROKER_SERVICE } from "../base/model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import { checkOptionNames } from "../base/util/unknown_options.ts";
import { ejectionOf, type EjectionPolicy } from "./ejection.ts";
import {
  decided,
  excludedBy,
  nobodyKnown,
  noneFits,
  type RegistryState,
  type SkippedRecords,
} from "./internal/decision.ts";
import { drawClass, type Eligible } from "./internal/eligible.ts";
import { type Ejected, NodeState, type Probe } from "./internal/node_state.ts";
import type {
  Candidate,
  Decision,
  Filter,
  Outcome,
  Pick as Picked,
  PickContext,
  Selector,
  Strategy,
  Weight,
} from "./selector.ts";
import type { AskHealth, ProbeResults } from "./internal/readiness_probes.ts";
import { ServiceWatch, type ServiceWatchOptions } from "./internal/service_watch.ts";
import { SharedDecisions } from "./internal/shared_decisions.ts";
import { createStrategy } from "./strategies.ts";
import { subsetOf } from "./subset.ts";
import { weightOf } from "./weights.ts";
import { Closing } from "../base/util/closing.ts";

export { DECISION, expiredText, formatDecision } from "./internal/decision.ts";
export { CALLER_ERRORS, type SilenceCheck } from "./internal/node_state.ts";
export { type AskOptions, NO_RESPONSE, type ProbeResults } from "./internal/readiness_probes.ts";

/** How long the names of other services are kept for errors, in ms. */
const NAMES_FRESH = 5_000;
/** Longest wait for those names, in ms. */
export const NAMES_WAIT = 1_000;

/** Options of {@link createSelector}. */
export interface SelectorOptions {
  /** Registry that lists the nodes. The selector does not dispose it. */
  readonly registry: Registry;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random"> & {
    readonly platform?: Pick<Platform, "captureContext">;
  };
  /** Strategy: a name (`random`, `roundrobin`, `leastconn`, `p2c`) or an object. @default {"random"} */
  readonly strategy?: string | Strategy;
  /** Filters for every call, before the call's own. @default {[]} */
  readonly filters?: readonly Filter[];
  /** Weights for every call, beside the call's own. @default {[]} */
  readonly weights?: readonly Weight[];
  /** When a node that fails is ejected; `false`: never. @default {EJECTION} */
  readonly ejection?: Partial<EjectionPolicy> | false;
  /**
   * How many nodes of a service to call while they are not busy; `false`: all. Filters are applied first. With weights, it is
   * the number of nodes of each weight.
   *
   * @default {SUBSET}
   */
  readonly subset?: number | false;
  /** Time without a call after which a service is no longer watched, in ms. @default {300_000} */
  readonly idle?: number;
  /** Gets a line when a node is ejected, and when the registry becomes unreachable or is back. @default {SILENT} */
  readonly log?: Logger;
}

/**
 * Creates a selector over a registry. It watches the services that are called, from the first call on, and no others. A
 * service without known nodes is not watched: each call asks the registry, so that its first node is found at once.
 *
 * @throws {TypeError} If there is no strategy of that name.
 * @throws {RangeError} If `ejection`, `subset` or `idle` is out of range.
 *
 * @example
 * ```ts
 * await using selector = createSelector({ registry, system, strategy: "leastconn" });
 * await selector.ready("greeter");
 * const pick = selector.pick({ service: "greeter", endpoint: "Greeter.Hello", filters: [], tried: [] });
 * pick.done({ duration: 2 });
 * ```
 */
export function createSelector(options: SelectorOptions): Selector {
  checkOptionNames(options, {
    names: ["registry", "system", "strategy", "filters", "weights", "ejection", "subset", "idle", "log"],
    of: "createSelector",
    takesMore: true,
  });
  return new RegistrySelector(options);
}

/** Lets a selector of {@link createSelector} ask the nodes whose records cannot say whether they are ready. */
export function probeReadiness(selector: Selector, ask: AskHealth, results: ProbeResults = new Map()): void {
  if (selector instanceof RegistrySelector) selector.probing = { ask, results };
}

/** Whether `ready` of a selector only waits for a service to appear. `pick` may then be called, and says that it is missing. */
export function awaitsMissing(selector: Selector, service: string): boolean {
  return selector instanceof RegistrySelector && selector.awaitsMissing(service);
}

class RegistrySelector implements Selector {
  readonly name: string;
  readonly ejections: Map<string, number> = new Map();
  probing: ServiceWatchOptions["probing"] = undefined;
  readonly #options: SelectorOptions;
  readonly #run: RunInContext;
  readonly #strategy: Strategy;
  /** Strategies by name, as they keep state between calls. */
  readonly #strategies: Map<string, Strategy>;
  readonly #ejection: EjectionPolicy;
  readonly #subset: number;
  /** Gives this client its own subset. */
  readonly #seed: number;
  readonly #filters: readonly Filter[];
  readonly #weights: readonly Weight[];
  readonly #log: Logger;
  readonly #idle: number;
  readonly #watches = new Map<string, ServiceWatch>();
  readonly #shared = new SharedDecisions();
  readonly #loading = new Map<string, Promise<void>>();
  readonly #controller = new Closing();
  #names: readonly string[] | undefined;
  #mayRunElsewhere = true;
  #namesAt = -Infinity;
  #sweep: Timer | undefined;

  constructor(options: SelectorOptions) {
    const { strategy = "random", system } = options;
    this.#options = options;
    this.#run = captureContext(system.platform ?? {});
    this.#strategy = typeof strategy === "string" ? createStrategy(strategy, system.random) : strategy;
    this.#strategies = new Map([[this.#strategy.name, this.#strategy]]);
    this.#ejection = ejectionOf(options.ejection);
    this.#subset = subsetOf(options.subset);
    this.#seed = below(system.random, 2 ** 32);
    this.#filters = options.filters ?? [];
    this.#weights = options.weights ?? [];
    this.#log = options.log ?? SILENT;
    this.#idle = options.idle ?? 300_000;
    if (!(this.#idle > 0 && Number.isFinite(this.#idle))) {
      throw new RangeError(
        `Idle time of a selector must be above 0 ms and finite: current value is ${this.#idle}`,
      );
    }
    this.name = this.#strategy.name;
  }

  get away(): number {
    let longest = 0;
    for (const { away } of this.#watches.values()) longest = Math.max(longest, away);
    return longest;
  }

  ready(service: string, options?: { readonly signal?: AbortSignal | undefined }): Promise<void> | undefined {
    const watch = this.#watches.get(service);
    if (watch?.known === true && watch.nodes.all.length > 0) return undefined;
    let loading = this.#loading.get(service);
    if (loading === undefined) {
      loading = this.#load(service, watch).finally(() => this.#loading.delete(service));
      // Waiting calls get the error. Without any, it must not count as unhandled.
      loading.catch(() => {});
      this.#loading.set(service, loading);
    }
    return untilAborted(loading, options?.signal);
  }

  awaitsMissing(service: string): boolean {
    return this.#options.registry.waitsForMissing === true && this.candidates(service).length === 0;
  }

  pick(call: PickContext): Picked {
    const watch = this.#watches.get(call.service);
    if (watch === undefined || watch.nodes.all.length === 0) {
      if (this.#controller.aborted) throw closed(call);
      const registry = { ...this.#registryState(watch), ...this.#skipped(call.service) };
      throw this.#refused(call, nobodyKnown(call, registry));
    }
    watch.used = true;
    const strategy = this.#strategyOf(call);
    const eligible = watch.nodes.eligible(call, strategy.subset !== true);
    if (eligible.classes.length === 0) {
      this.#refuseVersions(call, watch.nodes.all);
      throw this.#refused(call, noneFits(call, this.#filters, watch.nodes.all, this.#registryState(watch)));
    }
    const from = drawClass(eligible, this.#options.system.random);
    const candidate: Candidate | undefined = from.length === 1 ? from[0] : strategy.pick(from, call);
    if (!(candidate instanceof NodeState)) {
      throw new MuonError(
        "internal",
        `Strategy "${strategy.name}" returned none of the ${from.length} candidates`,
        {
          id: "muon.selector",
          where: { service: call.service, endpoint: call.endpoint },
          notProcessed: true,
        },
      );
    }
    if (call.explain !== undefined) {
      // While the registry is away, each record says for how long.
      const shared = call.sharesDecision && watch.away === 0 ? this.#shared : undefined;
      let decision = shared?.get(eligible, candidate, strategy.name);
      if (decision === undefined) {
        decision = this.#decision(call, candidate, { watch, eligible, strategy });
        shared?.keep(eligible, candidate, decision);
      }
      call.explain(decision);
    }
    return new NodePick(candidate, call.endpoint);
  }

  explain(call: PickContext): Decision {
    const watch = this.#watches.get(call.service);
    const registry = this.#registryState(watch);
    if (watch === undefined || watch.nodes.all.length === 0) {
      return decisionIn(nobodyKnown(call, { ...registry, ...this.#skipped(call.service) }));
    }
    const strategy = this.#strategyOf(call);
    const eligible = watch.nodes.eligible(call, strategy.subset !== true);
    return eligible.classes.length === 0
      ? decisionIn(noneFits(call, this.#filters, watch.nodes.all, registry))
      : this.#decision(call, undefined, { watch, eligible, strategy });
  }

  untried(call: PickContext): boolean {
    const strategy = this.#strategyOf(call);
    const eligible = this.#watches.get(call.service)?.nodes.eligible(call, strategy.subset !== true);
    // Nodes that were tried are eligible only if no other is left.
    const node = eligible?.classes[0]?.nodes[0];
    return node !== undefined && !call.tried.includes(node.node.id);
  }

  refresh(service: string): Promise<void> {
    const watch = this.#watches.get(service);
    // Without known nodes, the next call asks the registry anyway.
    return watch === undefined || watch.nodes.all.length === 0 ? Promise.resolve() : watch.refresh();
  }

  /** The strategy that a call asks for, or else the selector's own. */
  #strategyOf({ strategy, service, endpoint }: PickContext): Strategy {
    if (typeof strategy !== "string") return strategy ?? this.#strategy;
    let known = this.#strategies.get(strategy);
    if (known === undefined) {
      try {
        known = createStrategy(strategy, this.#options.system.random);
      } catch (cause) {
        throw new MuonError("invalid_argument", (cause as Error).message, {
          id: "muon.selector",
          where: { service, endpoint },
          notProcessed: true,
          cause,
        });
      }
      this.#strategies.set(strategy, known);
    }
    return known;
  }

  #weightsOf({ weights: own = [] }: PickContext): readonly Weight[] {
    return own.length === 0 ? this.#weights : [...this.#weights, ...own];
  }

  /** A version filter can never be met if the registry knows no versions, as DNS. */
  #refuseVersions({ service, filters }: PickContext, nodes: readonly Candidate[]): void {
    const { name, readOnly } = this.#options.registry;
    if (!readOnly || nodes.some((node) => node.service.version !== "")) return;
    if (![...this.#filters, ...filters].some((filter) => filter.name.startsWith("version="))) return;
    throw new MuonError(
      "unimplemented",
      `The ${name} registry knows no versions of "${service}": ask for none`,
      {
        id: "muon.selector",
        notProcessed: true,
      },
    );
  }

  /** Passes the decision record to the call. Returns the error. */
  #refused(call: PickContext, error: MuonError): MuonError {
    call.explain?.(decisionIn(error));
    return error;
  }

  #decision(
    call: PickContext,
    picked: Candidate | undefined,
    { watch, eligible, strategy }: {
      readonly watch: ServiceWatch;
      readonly eligible: Eligible;
      readonly strategy: Strategy;
    },
  ): Decision {
    const { classes } = eligible;
    const weights = [...this.#weights, ...call.weights ?? []];
    const weight = (candidate: Candidate) => weightOf(weights, candidate, call);
    const from = new Set<Candidate>(
      classes.filter((one) => one.weight > 0 || classes.length === 1).flatMap(({ nodes }) => nodes),
    );
    const now = this.#options.system.clock.now();
    const how = { filters: this.#filters, from, weight, now };
    return decided(call, picked, {
      candidates: watch.nodes.all,
      excludedBy: (candidate) => excludedBy(candidate, call, how),
      weight: weights.length === 0 ? undefined : weight,
      zeroBy: (candidate) => weights.find((one) => weightOf([one], candidate, call) === 0)?.name,
      registry: { ...this.#registryState(watch), strategy: strategy.name },
      now,
    });
  }

  candidates(service: string): readonly Candidate[] {
    return this.#watches.get(service)?.nodes.all ?? [];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#controller.abort();
    this.#sweep?.cancel();
    const watches = [...this.#watches.values()];
    this.#watches.clear();
    await Promise.all(watches.map((watch) => watch[Symbol.asyncDispose]()));
    await Promise.allSettled(this.#loading.values());
  }

  /** @param emptied The watch so far, if all its nodes are gone. */
  async #load(service: string, emptied: ServiceWatch | undefined): Promise<void> {
    if (emptied !== undefined) {
      const undecided = emptied.undecided();
      if (undecided !== undefined) await untilAborted(undecided, this.#controller.signal).catch(() => {});
      if (emptied.nodes.size > 0) return;
      // The registry may know a new node already.
      this.#drop(service, emptied);
    }
    if (this.#controller.aborted) throw closed({ service });
    const { registry, system: { clock, random } } = this.#options;
    // The watch outlives the first call, and must not run in that call's async context.
    const watch = this.#run(() =>
      new ServiceWatch({
        service,
        registry,
        ejection: this.#ejection,
        subset: this.#subset,
        seed: this.#seed,
        filters: this.#filters,
        weights: this.#weights,
        ejected: (node, why) => this.#ejected(node, why),
        avoided: ({ node: { id, address } }) =>
          this.#log.info("node left out while it is silent: it is busy, or cannot be reached", {
            service,
            node: id,
            address,
          }),
        clock,
        random,
        log: this.#log,
        probing: this.probing,
      })
    );
    this.#watches.set(service, watch);
    try {
      await watch.first;
    } catch (error) {
      this.#drop(service, watch);
      throw error;
    }
    if (watch.nodes.all.length === 0) {
      this.#drop(service, watch);
      await this.#learnNames();
    } else if (this.#sweep === undefined) {
      this.#scheduleSweep();
    }
  }

  #ejected({ node: { id, address }, service: { name: service } }: Candidate, why: Ejected): void {
    const { ms, error: { status, detail }, duration, endpoint, finding } = why;
    const fields = {
      service,
      node: id,
      address,
      ...(endpoint === undefined ? {} : { endpoint }),
      ms,
      status,
      detail,
      ...(status === "deadline_exceeded" ? { waited: Math.round(duration) } : {}),
    };
    if (finding === "stops") return this.#log.debug("node left out, as it stops", fields);
    if (finding === "timeouts") {
      return this.#log.debug("node left out after timeouts, but no other node is known to do better", fields);
    }
    this.ejections.set(service, (this.ejections.get(service) ?? 0) + 1);
    this.#log.warn(`node ejected, as calls to it ${finding === "fail" ? "fail" : "time out"}`, fields);
  }

  #drop(service: string, watch: ServiceWatch): void {
    if (this.#watches.get(service) === watch) this.#watches.delete(service);
    void watch[Symbol.asyncDispose]();
  }

  /** Reads the names of other services, for errors. */
  async #learnNames(): Promise<void> {
    const { registry, system: { clock } } = this.#options;
    if (clock.now() - this.#namesAt < NAMES_FRESH) return;
    const { signal } = this.#controller;
    // The failed call waits for this.
    using late = abortAfter(clock, NAMES_WAIT, `no response within ${NAMES_WAIT} ms`);
    try {
      const [services, elsewhere] = await untilAborted(
        Promise.all([registry.listServices({ signal }), mayRunElsewhere(registry)]),
        AbortSignal.any([signal, late.signal]),
      );
      const names = new Set(services.map(({ name }) => String(name)));
      names.delete(BROKER_SERVICE);
      this.#names = [...names].sort();
      this.#mayRunElsewhere = elsewhere;
      this.#namesAt = clock.now();
    } catch (error) {
      this.#names = undefined;
      this.#log.debug("services cannot be listed", { registry: registry.name, error });
    }
  }

  #registryState(watch: ServiceWatch | undefined): RegistryState {
    const { registry, system: { clock } } = this.#options;
    const fresh = clock.now() - this.#namesAt < NAMES_FRESH;
    return {
      name: registry.name,
      address: registry.address,
      namespace: registry.namespace,
      away: watch?.away ?? 0,
      services: fresh ? this.#names : undefined,
      strategy: this.name,
      mayRunElsewhere: !fresh || this.#mayRunElsewhere,
    };
  }

  #skipped(service: string): SkippedRecords {
    const { registry } = this.#options;
    try {
      return {
        expired: registry.expired?.(service),
        unreadable: registry.unreadable?.(service),
        whyMissing: registry.whyMissing?.(service),
      };
    } catch (error) {
      this.#log.debug("expired records cannot be counted", { registry: registry.name, error });
      return {};
    }
  }

  #scheduleSweep(): void {
    this.#sweep = this.#options.system.clock.after(this.#idle, () => {
      this.#sweep = undefined;
      for (const [service, watch] of this.#watches) {
        // While the registry is unreachable, the nodes could not be read again.
        if (!watch.known || watch.away > 0) continue;
        if (!watch.used && !watch.nodes.busy) this.#drop(service, watch);
        watch.used = false;
        watch.nodes.shrink();
      }
      if (this.#watches.size > 0) this.#scheduleSweep();
    }, { routine: true });
  }
}

class NodePick implements Picked {
  readonly candidate: NodeState;
  readonly #endpoint: string;
  readonly #probe: Probe | undefined;
  readonly #wasSilent: boolean;
  #open = true;

  constructor(candidate: NodeState, endpoint: string) {
    this.candidate = candidate;
    this.#endpoint = endpoint;
    this.#wasSilent = candidate.silence !== undefined;
    this.#probe = candidate.begin(endpoint);
  }

  get isRemoved(): boolean {
    return this.candidate.isRemoved;
  }

  avoid(isSilent: () => boolean): boolean {
    return !this.#wasSilent && this.candidate.avoid(isSilent);
  }

  done(outcome: Outcome): void {
    if (!this.#open) return;
    this.#open = false;
    this.candidate.end(outcome, this.#probe, this.#endpoint);
  }
}

/** The decision record that the error of a failed pick carries. */
function decisionIn({ details }: MuonError): Decision {
  return details![0]!.value as Decision;
}

function closed({ service, endpoint }: { readonly service: string; readonly endpoint?: string }): MuonError {
  return new MuonError(
    "failed_precondition",
    `The selector is closed, with the mesh or service it belongs to: service "${service}" cannot be looked up`,
    {
      id: "muon.selector",
      where: endpoint === undefined ? { service } : { service, endpoint },
      notProcessed: true,
    },
  );
}
