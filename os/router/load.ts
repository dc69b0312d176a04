/**
 * Measures how many calls each node handles for its CPU time, and stores the resulting weights for all callers.
 *
 * Source: gRPC's {@link https://github.com/grpc/proposal/blob/master/A58-client-side-weighted-round-robin-lb-policy.md | A58},
 * weight = calls a second ÷ (utilization + share of failed calls).
 *
 * @module
 */

import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { JsonDocuments } from "../kv/documents.ts";
import { stores } from "../kv/stores.ts";
import type { NodeStats } from "../monitor/monitor.ts";
import { statsOf } from "../monitor/probe.ts";
import { queryEachNode, recordsOf, registeredNodesOf } from "../shared/registered_nodes.ts";
import { backgroundResource } from "../shared/service.ts";
import type { Load } from "./router.ts";
import { LOAD_TTL, LOADS_BUCKET } from "./table.ts";

/** Time between two measurements, in ms. */
const MEASURE_INTERVAL = 5_000;
/**
 * The share of a CPU core that the busiest node must use for a measurement to count. Below this, timers and garbage
 * collection hide the cost of calls.
 */
const MIN_BUSY_UTILIZATION = 0.1;
/** The minimum number of calls for a valid measurement. */
const MIN_CALLS_PER_SAMPLE = 10;
/** Weights are powers of √2 with an exponent of at most this size, so they range from 1/8 to 8. */
const MAX_WEIGHT_EXPONENT = 6;

/** The counters of a node, and when they were read, in ms on the monotonic clock. */
export type LoadSample = NodeStats & { readonly at: number };

/** The measurements of one node. */
interface NodeMeasurements {
  /** The node's latest sample that has counters. */
  readonly sample: LoadSample | undefined;
  /** The estimated number of calls per second that the node could handle with a whole core. */
  capacity: number | undefined;
  /**
   * An upper bound on the node's weight after it has missed samples, because an overloaded node does not even report
   * its counters.
   */
  readonly ceiling: number | undefined;
}

/** Computes the weights of one service from successive samples. */
export class LoadMeter {
  #nodes: ReadonlyMap<string, NodeMeasurements> = new Map();

  /**
   * Adds one sample for each node, and returns the new weights. Returns `undefined` if all nodes respond, but there is
   * too little load to compare them.
   */
  add(samples: readonly LoadSample[]): Load | undefined {
    let isAnyNodeBusy = false;
    this.#nodes = new Map(samples.map((sample): [string, NodeMeasurements] => {
      const { sample: before, capacity: previousCapacity, ceiling = 1 } = this.#nodes.get(sample.node) ?? {};
      if (sample.stats === undefined) {
        return [sample.node, {
          sample: before,
          capacity: previousCapacity,
          ceiling: roundWeight(ceiling / 2),
        }];
      }
      const measurement = measureLoad(before, sample);
      // Also count a node as busy if it has recently missed samples: on a crowded machine, a node can be overloaded
      // while it uses less than `MIN_BUSY_UTILIZATION` of a core.
      isAnyNodeBusy ||= measurement !== undefined &&
        (measurement.utilization >= MIN_BUSY_UTILIZATION || ceiling < 1);
      const capacity = measurement && ((previousCapacity ?? measurement.capacity) + measurement.capacity) / 2;
      return [sample.node, { sample, capacity, ceiling: ceiling < 1 ? 2 * ceiling : undefined }];
    }));
    const nodes = [...this.#nodes.values()];
    if (!isAnyNodeBusy) { for (const node of nodes) node.capacity = undefined; }
    const capacities = nodes.flatMap(({ capacity }) => capacity ?? []).sort((a, b) => a - b);
    if (capacities.length < 2 && nodes.every(({ ceiling }) => ceiling === undefined)) return undefined;
    const medianCapacity = capacities[capacities.length >> 1] ?? 1;
    const weightOf = ({ capacity = medianCapacity, ceiling = Infinity }: NodeMeasurements) =>
      roundWeight(Math.min(ceiling, capacity / medianCapacity));
    return { weights: Object.fromEntries(Array.from(this.#nodes, ([id, node]) => [id, weightOf(node)])) };
  }
}

function measureLoad(before: LoadSample | undefined, { stats, at }: LoadSample) {
  if (before?.stats?.cpu === undefined || stats?.cpu === undefined) return undefined;
  const elapsedSeconds = (at - before.at) / 1_000;
  const finishedCallCount = stats.requests - stats.inflight - (before.stats.requests - before.stats.inflight);
  const utilization = (stats.cpu - before.stats.cpu) / elapsedSeconds;
  // Skip the sample if there are too few calls, or if the counters have gone down, as happens when a node restarts with
  // the same id.
  if (finishedCallCount < MIN_CALLS_PER_SAMPLE || !(utilization > 0)) return undefined;
  // Count failed calls as extra load: a node that fails every call needs little CPU, and must not attract more calls.
  const failureRate = Math.max(0, stats.errors - before.stats.errors) / finishedCallCount;
  return { utilization, capacity: finishedCallCount / elapsedSeconds / (utilization + failureRate) };
}

/**
 * Rounds a weight to a power of √2, so that similar nodes get the same weight. The selector applies its strategy and
 * its subset only among nodes of equal weight.
 */
function roundWeight(weight: number): number {
  const exponent = Math.max(
    -MAX_WEIGHT_EXPONENT,
    Math.min(MAX_WEIGHT_EXPONENT, Math.round(2 * Math.log2(weight))),
  );
  return +(2 ** (exponent / 2)).toFixed(3);
}

/** A resource that measures the load of each service with several nodes, for as long as the resource is open. */
export const loadReporter: Resource<AbortController> = backgroundResource("load weights", reportLoads);

async function reportLoads(
  { caller, registry, log, use, system: { clock } }: ResourceContext,
  signal: AbortSignal,
): Promise<void> {
  const loads = new JsonDocuments<Load>(use(stores).of(LOADS_BUCKET), `${LOADS_BUCKET}/`);
  const metersByService = new Map<string, LoadMeter>();
  const measureAll = async () => {
    const muonNodes = registeredNodesOf(await recordsOf(registry, { signal })).filter(({ node }) =>
      node.metadata.server === "muon"
    );
    const servicesToCompare = [...Map.groupBy(muonNodes, ({ record }) => record.name).values()].filter((
      { length },
    ) => length > 1);
    const samples = await queryEachNode(
      servicesToCompare.flat(),
      async (registeredNode) => ({ ...await statsOf(caller, registeredNode, signal), at: clock.now() }),
    );
    const services = Map.groupBy(samples, ({ service }) => service);
    for (const service of metersByService.keys()) if (!services.has(service)) metersByService.delete(service);
    await Promise.all(Array.from(services, async ([service, samples]) => {
      if (!metersByService.has(service)) metersByService.set(service, new LoadMeter());
      const load = metersByService.get(service)!.add(samples);
      if (load !== undefined && !signal.aborted) await loads.write(service, load, { ttl: LOAD_TTL });
    }));
  };
  for (let hasFailed = false; !signal.aborted;) {
    try {
      await measureAll();
      hasFailed = false;
    } catch (error) {
      if (!hasFailed && !signal.aborted) {
        log.warn("cannot update the load weights, which expire after 30 s", { error });
      }
      hasFailed = true;
    }
    await sleep(clock, MEASURE_INTERVAL, { signal, background: true }).catch(() => {});
  }
}
