/**
 * What muon asks for when it creates a topic, and how it settles for what the cluster's policy allows. No I/O.
 *
 * @module
 */

import type { KafkaAddress } from "./address.ts";

/** The settings of a topic, such as `retention.ms`. */
export type Configs = Readonly<Record<string, string>>;

/** How a missing topic is created. */
export interface Shape {
  /** The numbers of partitions that will do, the best one first. */
  readonly partitions: readonly number[];
  /** Settings that the user has chosen. The creation fails if the cluster refuses them. */
  readonly required: Configs;
  /** Settings that are left out if the cluster refuses them. */
  readonly wanted: Configs;
  /** Whether the topic holds copies of events. muon then asks for a higher size limit and for three replicas. */
  readonly holdsCopies: boolean;
}

/** What the cluster is asked to create. */
export interface Plan {
  /** Number of partitions. */
  readonly partitions: number;
  /** Number of replicas. -1: the server's default. */
  readonly replicas: number;
  /** Its settings. */
  readonly configs: Configs;
}

/** Options of {@link planTopic}. */
export interface PlanOptions {
  /** The number of replicas that the user has chosen. */
  readonly replicas: number | undefined;
  /** Number of the cluster's nodes. */
  readonly nodes: number;
  /** Returns the plan with the defaults that this account may see, or `undefined` if the cluster would refuse it. */
  readonly validate: (plan: Plan) => Promise<Omit<Plan, "partitions"> | undefined>;
}

/** The limits for a copy of an event that are tried, in bytes. */
const SIZES = [32, 16, 8, 4, 2].map((mebibytes) => mebibytes * 1_048_576);
/** The usual number of replicas in production. */
const REPLICAS = 3;
const FOR_EVER: Configs = { "retention.ms": "-1", "retention.bytes": "-1" };

/** The topic that remembers where each queue began. */
export const BIRTHS: Shape = {
  partitions: [1],
  required: {},
  wanted: { "cleanup.policy": "compact", ...FOR_EVER },
  holdsCopies: false,
};

/** The topic with the dead letters. */
export const LETTERS: Shape = { ...BIRTHS, holdsCopies: true };

/** The topic from which a queue gets its dead letters again. Compaction would keep only one event of each key. */
export const REDRIVE: Shape = { ...LETTERS, wanted: { "cleanup.policy": "delete", ...FOR_EVER } };

/** Returns the shape of a topic that keeps events for `retention` ms, or as long as the server says. */
export function eventShape(
  { partitions }: Pick<KafkaAddress, "partitions">,
  retention: number | undefined,
): Shape {
  return {
    partitions: partitions === undefined ? [12, 6, 3, 1] : [partitions],
    required: retention === undefined ? {} : { "retention.ms": `${retention}` },
    wanted: { "cleanup.policy": "delete" },
    holdsCopies: false,
  };
}

/** Returns the best plan that the cluster accepts. If it accepts none, the creation will fail in the server's words. */
export async function planTopic(shape: Shape, options: PlanOptions): Promise<Plan> {
  const candidates = basicPlans(shape, options);
  for (const basic of candidates) {
    const defaults = await options.validate(basic);
    if (defaults === undefined) continue;
    let plan = basic;
    for (const alternatives of improvements(shape, { ...options, defaults })) {
      for (const change of alternatives) {
        const better = { ...plan, ...change, configs: { ...plan.configs, ...change.configs } };
        if (await options.validate(better) === undefined) continue;
        plan = better;
        break;
      }
    }
    return plan;
  }
  return candidates[0]!;
}

/** Some policies demand that a request names its number of replicas, or its cleanup policy. */
function basicPlans({ partitions, required, wanted }: Shape, { replicas, nodes }: PlanOptions): Plan[] {
  const counts = replicas === undefined ? [-1, Math.min(REPLICAS, nodes)] : [replicas];
  const settings = [required, { ...required, "cleanup.policy": wanted["cleanup.policy"]! }];
  return partitions.flatMap((partitions) =>
    counts.flatMap((replicas) => settings.map((configs) => ({ partitions, replicas, configs })))
  );
}

/** Yields for each wish the changes that would fulfil it, the best one first. */
function* improvements(
  { wanted, holdsCopies }: Shape,
  { replicas, nodes, defaults }: PlanOptions & { readonly defaults: Omit<Plan, "partitions"> },
): Generator<readonly Partial<Plan>[]> {
  for (const [name, value] of Object.entries(wanted)) yield [{ configs: { [name]: value } }];
  if (holdsCopies) {
    const usual = Number(defaults.configs["max.message.bytes"] ?? 0);
    yield SIZES.filter((size) => size > usual).map((size) => ({
      configs: { "max.message.bytes": `${size}` },
    }));
  }
  const inSync = Number(defaults.configs["min.insync.replicas"] ?? 1);
  const safe = Math.min(nodes, Math.max(REPLICAS, inSync));
  const needsMore = holdsCopies || (inSync > 1 && defaults.replicas < inSync);
  if (replicas === undefined && needsMore && safe > Math.max(1, defaults.replicas)) {
    yield [{ replicas: safe }];
  }
}
