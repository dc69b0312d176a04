/**
 * Finds topic settings that would make Kafka lose events or dead letters, including dead letters that were sent again.
 * An operator or a policy may have chosen such settings, and muon never changes an existing topic.
 *
 * @module
 */

import type { ServerRisks } from "../../shared/data_loss.ts";
import type { KafkaCluster, KafkaTopic } from "./cluster.ts";
import { ignoreAccessDenied } from "./connections.ts";
import type { TopicConfigs } from "./topic_plan.ts";

/** Kafka's resource type code for a topic. */
const TOPIC_RESOURCE_TYPE = 2;
const RETENTION_SETTINGS = ["retention.ms", "retention.bytes"];

/** A topic with its settings. The settings are empty if the account may not read them. */
export interface DescribedTopic extends Pick<KafkaTopic, "name" | "replicas"> {
  /** The topic's cleanup policy and retention settings. */
  readonly configs: TopicConfigs;
}

/** The topics of a subscription. */
export interface SubscriptionTopics<T> {
  /** The topic with the subscription's events. */
  readonly events: T;
  /** The topic with the dead letters. */
  readonly letters: T | undefined;
  /** The redrive topic, through which dead letters are sent again to the subscription's queue. */
  readonly redrive: T | undefined;
}

/** Returns a warning for each setting that an operator must change. */
export function topicSettingWarningsOf(
  { events, letters: deadLetters, redrive }: SubscriptionTopics<DescribedTopic>,
): string[] {
  const risks: string[] = [];
  for (const setting of RETENTION_SETTINGS) {
    if (deadLetters !== undefined && retentionLimitOf(deadLetters, setting) < Infinity) {
      risks.push(
        `Kafka deletes dead letters, because the topic "${deadLetters.name}" has ${
          formatSetting(deadLetters, "cleanup.policy")
        } ` +
          `and ${formatSetting(deadLetters, setting)}: set cleanup.policy=compact`,
      );
    }
    if (
      redrive !== undefined && setting in events.configs &&
      retentionLimitOf(redrive, setting) < retentionLimitOf(events, setting)
    ) {
      risks.push(
        `Kafka may delete dead letters that were sent again sooner than other events, because the topic ` +
          `"${redrive.name}" has ${formatSetting(redrive, setting)}: set ${setting}=-1`,
      );
    }
  }
  if (redrive?.configs["cleanup.policy"]?.includes("compact")) {
    risks.push(
      `Kafka keeps only one dead letter of each key that was sent again, because the topic "${redrive.name}" has ` +
        `${formatSetting(redrive, "cleanup.policy")}: set cleanup.policy=delete`,
    );
  }
  for (const topic of [deadLetters, redrive]) {
    if (topic?.replicas !== 1 || events.replicas === 1) continue;
    risks.push(
      `dead letters are lost with a single node, because the topic "${topic.name}" has one replica: ` +
        `raise its replication factor to ${events.replicas}`,
    );
  }
  return risks;
}

/** Reads the settings of the named topics from the server, and returns the warnings of {@link topicSettingWarningsOf}. */
export async function checkTopics(
  cluster: KafkaCluster,
  names: SubscriptionTopics<string>,
): Promise<string[]> {
  const deadLetters = await describeTopic(cluster, names.letters);
  const redriveTopic = await describeTopic(cluster, names.redrive);
  if (deadLetters === undefined && redriveTopic === undefined) return [];
  const events = await describeTopic(cluster, names.events);
  return events === undefined
    ? []
    : topicSettingWarningsOf({ events, letters: deadLetters, redrive: redriveTopic });
}

/**
 * Returns the risk of a topic of events that has one replica on a cluster. The number of nodes changes with outages, so
 * this is a risk of the present state.
 */
export function replicaRisksOf(cluster: KafkaCluster, topic: KafkaTopic): ServerRisks {
  const { name } = topic;
  if (topic.replicas > 1 || cluster.address.replicas === 1) return { place: name };
  const read = async (): Promise<string[]> => {
    if ((await cluster.nodes()).length <= 1) return [];
    return (await cluster.find(name, { fresh: true }))?.replicas !== 1 ? [] : [
      `Kafka loses events with a single node, because the topic "${name}" has one replica: raise its replication factor`,
    ];
  };
  const hasData = async (): Promise<boolean> =>
    (await cluster.offsets(topic, "end")).some((offset) => offset > 0);
  return { place: name, state: { hasData, read: () => cluster.withRetries(read) } };
}

async function describeTopic(
  cluster: KafkaCluster,
  name: string | undefined,
): Promise<DescribedTopic | undefined> {
  const topic = name === undefined
    ? undefined
    : await cluster.find(name, { fresh: true }).catch(ignoreAccessDenied);
  if (topic === undefined) return undefined;
  const configs = await configsOf(cluster, topic.name).catch(ignoreAccessDenied);
  if (configs === undefined) {
    cluster.warnOnce(
      `muon cannot check that Kafka keeps dead letters: grant this account DescribeConfigs on the topic "${name}"`,
    );
  }
  return { ...topic, configs: configs ?? {} };
}

/** Returns the cleanup policy and the retention settings of a topic. */
export async function configsOf(cluster: KafkaCluster, resourceName: string): Promise<TopicConfigs> {
  const configurationKeys = ["cleanup.policy", ...RETENTION_SETTINGS];
  const { results } = await cluster.sendToAnyNode((connection) =>
    cluster.kafka.describeConfigsV4.api.async(
      connection,
      [{ resourceType: TOPIC_RESOURCE_TYPE, resourceName, configurationKeys }],
      false,
      false,
    )
  );
  const { errorCode, configs } = results[0]!;
  cluster.sharedConnections.check(errorCode, `read the settings of "${resourceName}"`);
  return Object.fromEntries(configs.map(({ name, value }) => [name, value ?? ""]));
}

/** Returns the age or size beyond which a topic deletes records, or `Infinity` if there is no such limit. */
function retentionLimitOf({ configs }: DescribedTopic, setting: string): number {
  const limit = Number(configs[setting]);
  const isLimited = configs["cleanup.policy"]?.includes("delete") && limit >= 0 &&
    Number.isSafeInteger(limit);
  return isLimited ? limit : Infinity;
}

function formatSetting({ configs }: DescribedTopic, setting: string): string {
  return `${setting}=${configs[setting]}`;
}
