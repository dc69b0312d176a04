/**
 * Measures how much work each node does with its CPU, and writes weights for all callers.
 *
 * Source: gRPC's {@link https://github.com/grpc/proposal/blob/master/A58-client-side-weighted-round-robin-lb-policy.md | A58},
 * weight = calls a second ÷ (utilization + share of failed calls).
 *
 * @module
 */

import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { Documents } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import type { NodeStats } from "../monitor/monitor.ts";
import { statsOf } from "../monitor/probe.ts";
import { askEach, placesOf, recordsOf } from "../nodes/places.ts";
import { background } from "../service/service.ts";
import type { Load } from "./router.ts";
import { LOAD_TTL, LOADS } from "./table.ts";

/** Time between two measurements, in ms. */
const INTERVAL = 5_000;
/** Share of a core that the busiest node must use. Below it, timers and garbage collection hide what calls cost. */
const BUSY = 0.1;
/** Fewest calls that make a measurement. */
const LEAST_CALLS = 10;
/** Weights are powers of √2, up to this exponent: from 1/8 to 8. */
const STEPS = 6;

/** The counters of a node, and when they were read, in ms on the steady clock. */
export type Sample = NodeStats & { readonly at: number };

/** What is known of one node. */
interface Metered {
  /** Its latest sample with counters. */
  readonly sample: Sample | undefined;
  /** Calls a second that it could handle with a whole core. */
  capacity: number | undefined;
  /** Highest weight after missed samples: an overloaded node does not even report its counters. */
  readonly ceiling: number | undefined;
}

/** Computes the weights of one service from successive samples. */
export class LoadMeter {
  #nodes: ReadonlyMap<string, Metered> = new Map();

  /** Takes a sample of each node. Returns `undefined` if all respond, and there is too little load to compare them. */
  add(samples: readonly Sample[]): Load | undefined {
    let busy = false;
    this.#nodes = new Map(samples.map((sample): [string, Metered] => {
      const { sample: before, capacity: old, ceiling = 1 } = this.#nodes.get(sample.node) ?? {};
      if (sample.stats === undefined) {
        return [sample.node, { sample: before, capacity: old, ceiling: rounded(ceiling / 2) }];
      }
      const measured = measure(before, sample);
      // On a crowded machine, a node can be overloaded with less than that share of a core.
      busy ||= measured !== undefined && (measured.utilization >= BUSY || ceiling < 1);
      const capacity = measured && ((old ?? measured.capacity) + measured.capacity) / 2;
      return [sample.node, { sample, capacity, ceiling: ceiling < 1 ? 2 * ceiling : undefined }];
    }));
    const nodes = [...this.#nodes.values()];
    if (!busy) { for (const node of nodes) node.capacity = undefined; }
    const capacities = nodes.flatMap(({ capacity }) => capacity ?? []).sort((a, b) => a - b);
    if (capacities.length < 2 && nodes.every(({ ceiling }) => ceiling === undefined)) return undefined;
    const median = capacities[capacities.length >> 1] ?? 1;
    const weightOf = ({ capacity = median, ceiling = Infinity }: Metered) =>
      rounded(Math.min(ceiling, capacity / median));
    return { weights: Object.fromEntries(Array.from(this.#nodes, ([id, node]) => [id, weightOf(node)])) };
  }
}

function measure(before: Sample | undefined, { stats, at }: Sample) {
  if (before?.stats?.cpu === undefined || stats?.cpu === undefined) return undefined;
  const seconds = (at - before.at) / 1_000;
  const calls = stats.requests - stats.inflight - (before.stats.requests - before.stats.inflight);
  const utilization = (stats.cpu - before.stats.cpu) / seconds;
  // Counters go back when a node restarts with the same id.
  if (calls < LEAST_CALLS || !(utilization > 0)) return undefined;
  // A node that fails every call needs little CPU for it, and must not attract more.
  const failed = Math.max(0, stats.errors - before.stats.errors) / calls;
  return { utilization, capacity: calls / seconds / (utilization + failed) };
}

/** The selector applies its strategy and its subset among nodes of the same weight, so similar nodes must have the same. */
function rounded(weight: number): number {
  const step = Math.max(-STEPS, Math.min(STEPS, Math.round(2 * Math.log2(weight))));
  return +(2 ** (step / 2)).toFixed(3);
}

/** Measures all services with several nodes, as long as it is open. */
export const loadReporter: Resource<AbortController> = background("load weights", report);

async function report(
  { caller, registry, log, use, system: { clock } }: ResourceContext,
  signal: AbortSignal,
): Promise<void> {
  const loads = new Documents<Load>(use(stores).of(LOADS), `${LOADS}/`);
  const meters = new Map<string, LoadMeter>();
  const round = async () => {
    const places = placesOf(await recordsOf(registry, { signal })).filter(({ node }) =>
      node.metadata.server === "muon"
    );
    const compared = [...Map.groupBy(places, ({ record }) => record.name).values()].filter(({ length }) =>
      length > 1
    );
    const samples = await askEach(
      compared.flat(),
      async (place) => ({ ...await statsOf(caller, place, signal), at: clock.now() }),
    );
    const services = Map.groupBy(samples, ({ service }) => service);
    for (const service of meters.keys()) if (!services.has(service)) meters.delete(service);
    await Promise.all(Array.from(services, async ([service, samples]) => {
      if (!meters.has(service)) meters.set(service, new LoadMeter());
      const load = meters.get(service)!.add(samples);
      if (load !== undefined && !signal.aborted) await loads.write(service, load, { ttl: LOAD_TTL });
    }));
  };
  for (let failed = false; !signal.aborted;) {
    try {
      await round();
      failed = false;
    } catch (error) {
      if (!failed && !signal.aborted) {
        log.warn("cannot update the load weights, which expire after 30 s", { error });
      }
      failed = true;
    }
    await sleep(clock, INTERVAL, { signal, background: true }).catch(() => {});
  }
}
