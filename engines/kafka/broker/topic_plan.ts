/**
 * Chooses the settings of a new topic: muon requests what it prefers, and falls back to what the cluster's policy
 * allows. This module does no I/O.
 *
 * @module
 */

import type { KafkaAddress } from "./address.ts";

/** The settings of a topic, such as `retention.ms`. */
export type TopicConfigs = Readonly<Record<string, string>>;

/** The requirements and preferences for creating a missing topic. */
export interface TopicSpec {
  /** The acceptable numbers of partitions, in order of preference. */
  readonly partitions: readonly number[];
  /** Settings that the user has chosen. Creating the topic fails if the cluster refuses them. */
  readonly requiredConfigs: TopicConfigs;
  /** Preferred settings, which are omitted if the cluster refuses them. */
  readonly preferredConfigs: TopicConfigs;
  /**
   * Whether the topic holds copies of events, such as dead letters. muon then requests a higher message size limit, and
   * three replicas even if the server's default is two.
   */
  readonly holdsCopies: boolean;
}

/** The exact settings of a request to create a topic. */
export interface TopicPlan {
  /** Number of partitions. */
  readonly partitions: number;
  /** The number of replicas, or -1 for the server's default. */
  readonly replicas: number;
  /** The topic's settings. */
  readonly configs: TopicConfigs;
}

/** Options of {@link planTopic}. */
export interface TopicPlanOptions {
  /** The number of replicas that the user has chosen. */
  readonly replicas: number | undefined;
  /** Number of the cluster's nodes. */
  readonly nodes: number;
  /**
   * Validates a plan with the cluster. Returns the resulting replicas and settings, including the defaults that this
   * account may see, or `undefined` if the cluster would refuse the plan.
   */
  readonly validate: (plan: TopicPlan) => Promise<Omit<TopicPlan, "partitions"> | undefined>;
}

/** The values of `max.message.bytes` that are tried for a topic that holds copies of events, largest first. */
const MESSAGE_SIZE_CANDIDATES = [32, 16, 8, 4, 2].map((mebibytes) => mebibytes * 1_048_576);
/** The usual number of replicas in production. */
const PRODUCTION_REPLICAS = 3;
const UNLIMITED_RETENTION: TopicConfigs = { "retention.ms": "-1", "retention.bytes": "-1" };

/** The specification of the topic that stores where each queue began. */
export const QUEUE_ORIGINS_TOPIC_SPEC: TopicSpec = {
  partitions: [1],
  requiredConfigs: {},
  preferredConfigs: { "cleanup.policy": "compact", ...UNLIMITED_RETENTION },
  holdsCopies: false,
};

/** The specification of the topic that stores the dead letters. */
export const DEAD_LETTER_TOPIC_SPEC: TopicSpec = { ...QUEUE_ORIGINS_TOPIC_SPEC, holdsCopies: true };

/**
 * The specification of a redrive topic, through which dead letters are sent again to one queue. It is not compacted,
 * because compaction would keep only one event of each key.
 */
export const REDRIVE_TOPIC_SPEC: TopicSpec = {
  ...DEAD_LETTER_TOPIC_SPEC,
  preferredConfigs: { "cleanup.policy": "delete", ...UNLIMITED_RETENTION },
};

/**
 * Returns the specification of an event topic that retains events for `retention` ms. Without `retention`, the server's
 * default applies.
 */
export function eventTopicSpecOf(
  { partitions }: Pick<KafkaAddress, "partitions">,
  retention: number | undefined,
): TopicSpec {
  return {
    partitions: partitions === undefined ? [12, 6, 3, 1] : [partitions],
    requiredConfigs: retention === undefined ? {} : { "retention.ms": `${retention}` },
    preferredConfigs: { "cleanup.policy": "delete" },
    holdsCopies: false,
  };
}

/**
 * Returns the best plan that the cluster accepts. If the cluster accepts none, returns the first candidate, so that
 * creating the topic fails with the server's own error message.
 */
export async function planTopic(shape: TopicSpec, options: TopicPlanOptions): Promise<TopicPlan> {
  const candidates = basicPlans(shape, options);
  for (const basicPlan of candidates) {
    const defaults = await options.validate(basicPlan);
    if (defaults === undefined) continue;
    let plan = basicPlan;
    for (const alternatives of improvements(shape, { ...options, defaults })) {
      for (const change of alternatives) {
        const improvedPlan = { ...plan, ...change, configs: { ...plan.configs, ...change.configs } };
        if (await options.validate(improvedPlan) === undefined) continue;
        plan = improvedPlan;
        break;
      }
    }
    return plan;
  }
  return candidates[0]!;
}

/**
 * Returns the minimal plans to try, in order of preference. Some variants state the number of replicas or the cleanup
 * policy, because some cluster policies require that.
 */
function basicPlans(
  { partitions, requiredConfigs, preferredConfigs }: TopicSpec,
  { replicas, nodes }: TopicPlanOptions,
): TopicPlan[] {
  const replicaCounts = replicas === undefined ? [-1, Math.min(PRODUCTION_REPLICAS, nodes)] : [replicas];
  const settings = [requiredConfigs, {
    ...requiredConfigs,
    "cleanup.policy": preferredConfigs["cleanup.policy"]!,
  }];
  return partitions.flatMap((partitions) =>
    replicaCounts.flatMap((replicas) => settings.map((configs) => ({ partitions, replicas, configs })))
  );
}

/** Yields, for each preferred setting, the alternative changes to a plan that would achieve it, the best change first. */
function* improvements(
  { preferredConfigs, holdsCopies }: TopicSpec,
  { replicas, nodes, defaults }: TopicPlanOptions & { readonly defaults: Omit<TopicPlan, "partitions"> },
): Generator<readonly Partial<TopicPlan>[]> {
  for (const [name, value] of Object.entries(preferredConfigs)) yield [{ configs: { [name]: value } }];
  if (holdsCopies) {
    const defaultMaxBytes = Number(defaults.configs["max.message.bytes"] ?? 0);
    yield MESSAGE_SIZE_CANDIDATES.filter((size) => size > defaultMaxBytes).map((size) => ({
      configs: { "max.message.bytes": `${size}` },
    }));
  }
  const minInSyncReplicas = Number(defaults.configs["min.insync.replicas"] ?? 1);
  const safeReplicas = Math.min(nodes, Math.max(PRODUCTION_REPLICAS, minInSyncReplicas));
  const needsMoreReplicas = holdsCopies || defaults.replicas === 1 ||
    (minInSyncReplicas > 1 && defaults.replicas < minInSyncReplicas);
  if (replicas === undefined && needsMoreReplicas && safeReplicas > Math.max(1, defaults.replicas)) {
    yield [{ replicas: safeReplicas }];
  }
}
