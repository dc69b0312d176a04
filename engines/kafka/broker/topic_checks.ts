/**
 * Finds the settings with which Kafka would delete dead letters, or letters that were sent again. An operator or a
 * policy may have chosen them, and muon never changes a topic that exists.
 *
 * @module
 */

import type { Cluster, Topic } from "./cluster.ts";
import { unlessDenied } from "./connections.ts";
import type { Configs } from "./topic_plan.ts";

/** Kafka's type of resource for a topic. */
const TOPIC = 2;
const RETENTION = ["retention.ms", "retention.bytes"];

/** A topic with its settings. They are empty if the account may not read them. */
export interface DescribedTopic extends Pick<Topic, "name" | "replicas"> {
  /** Its cleanup policy and retention. */
  readonly configs: Configs;
}

/** The topics of a subscription. */
export interface SubscriptionTopics<T> {
  /** The topic with its events. */
  readonly events: T;
  /** The topic with the dead letters. */
  readonly letters: T | undefined;
  /** The topic from which its queue gets dead letters again. */
  readonly redrive: T | undefined;
}

/** Returns a sentence for each setting that an operator must change. */
export function risksOf({ events, letters, redrive }: SubscriptionTopics<DescribedTopic>): string[] {
  const risks: string[] = [];
  for (const setting of RETENTION) {
    if (letters !== undefined && limitOf(letters, setting) < Infinity) {
      risks.push(
        `Kafka deletes dead letters, because the topic "${letters.name}" has ${
          shown(letters, "cleanup.policy")
        } ` +
          `and ${shown(letters, setting)}: set cleanup.policy=compact`,
      );
    }
    if (
      redrive !== undefined && setting in events.configs &&
      limitOf(redrive, setting) < limitOf(events, setting)
    ) {
      risks.push(
        `Kafka may delete dead letters that were sent again sooner than other events, because the topic ` +
          `"${redrive.name}" has ${shown(redrive, setting)}: set ${setting}=-1`,
      );
    }
  }
  if (redrive?.configs["cleanup.policy"]?.includes("compact")) {
    risks.push(
      `Kafka keeps only one dead letter of each key that was sent again, because the topic "${redrive.name}" has ` +
        `${shown(redrive, "cleanup.policy")}: set cleanup.policy=delete`,
    );
  }
  for (const topic of [letters, redrive]) {
    if (topic?.replicas !== 1 || events.replicas === 1) continue;
    risks.push(
      `dead letters are lost with a single node, because the topic "${topic.name}" has one replica: ` +
        `raise its replication factor to ${events.replicas}`,
    );
  }
  return risks;
}

/** Asks the server for the topics with these names, and returns their {@link risksOf}. */
export async function checkTopics(cluster: Cluster, names: SubscriptionTopics<string>): Promise<string[]> {
  const letters = await describe(cluster, names.letters);
  const redrive = await describe(cluster, names.redrive);
  if (letters === undefined && redrive === undefined) return [];
  const events = await describe(cluster, names.events);
  return events === undefined ? [] : risksOf({ events, letters, redrive });
}

async function describe(cluster: Cluster, name: string | undefined): Promise<DescribedTopic | undefined> {
  const topic = name === undefined
    ? undefined
    : await cluster.find(name, { fresh: true }).catch(unlessDenied);
  if (topic === undefined) return undefined;
  const configs = await configsOf(cluster, topic.name).catch(unlessDenied);
  if (configs === undefined) {
    cluster.warnOnce(
      `muon cannot check that Kafka keeps dead letters: grant this account DescribeConfigs on the topic "${name}"`,
    );
  }
  return { ...topic, configs: configs ?? {} };
}

async function configsOf(cluster: Cluster, resourceName: string): Promise<Configs> {
  const configurationKeys = ["cleanup.policy", ...RETENTION];
  const { results } = await cluster.any((to) =>
    cluster.kafka.describeConfigsV4.api.async(
      to,
      [{ resourceType: TOPIC, resourceName, configurationKeys }],
      false,
      false,
    )
  );
  const { errorCode, configs } = results[0]!;
  cluster.shared.check(errorCode, `read the settings of "${resourceName}"`);
  return Object.fromEntries(configs.map(({ name, value }) => [name, value ?? ""]));
}

/** Returns the age or size beyond which a topic deletes records. */
function limitOf({ configs }: DescribedTopic, setting: string): number {
  const limit = Number(configs[setting]);
  const isLimited = configs["cleanup.policy"]?.includes("delete") && limit >= 0 &&
    Number.isSafeInteger(limit);
  return isLimited ? limit : Infinity;
}

function shown({ configs }: DescribedTopic, setting: string): string {
  return `${setting}=${configs[setting]}`;
}
