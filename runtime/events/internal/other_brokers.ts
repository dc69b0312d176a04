/**
 * Finds the durable subscribers that an event cannot reach, because they use another broker. That happens easily: on a
 * single host, it is enough to start one process without `--broker`.
 *
 * @module
 */

import type { Broker } from "../../broker/broker.ts";
import { MuonError } from "../../base/model/errors.ts";
import { patternCovers } from "../../broker/rules.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { Registry } from "../../registry/registry.ts";
import { abortAfter, type Clock } from "../../base/system/clock.ts";
import { untilAborted } from "../../base/util/async.ts";

/** The metadata key, in a subscription's registry record, that names the broker which stores the subscription's events. */
export const DURABLE_BROKER_KEY = "durable_on";

/** The timeout for reading the registry, in ms. */
const REGISTRY_TIMEOUT = 1_000;

/** How long it is assumed that a broker still lacks a queue, in ms. */
const QUEUES_MAX_AGE = 1_000;

/** A durable subscriber. */
export interface DurableSubscriber {
  /** The name of the subscriber's service. */
  readonly service: string;
  /** The subscriber's broker, under the normalized name that an outbox uses. */
  readonly broker: string;
}

/** A subscription in the registry. Of the broker of a subscription that is not durable, only the kind is known. */
interface RegisteredSubscription extends DurableSubscriber {
  readonly topic: string;
  readonly isDurable: boolean;
}

/**
 * Returns a durable subscriber of a topic if all its durable subscribers use another broker than this process, and the
 * process's broker has no queue of the topic. Otherwise returns `undefined`. Never rejects.
 *
 * If the process's broker cannot say which queues it has, all of them must be on another kind of broker, because one
 * server may have two addresses.
 *
 * @param event `maxAge` is the maximum age of the cached registry records, in ms. `isUnheard` says that the process's
 *   broker has just reported no subscription to the topic.
 */
export type FindElsewhere = (
  topic: string,
  event: { readonly maxAge: number; readonly isUnheard: boolean },
) => Promise<DurableSubscriber | undefined>;

/** The failure of an event whose topic has queues only on other brokers. */
export class WrongBrokerError extends MuonError {
  constructor(
    topic: string,
    { own, other }: {
      readonly own: string;
      readonly other: DurableSubscriber;
    },
  ) {
    super(
      "failed_precondition",
      `The event on "${topic}" reaches no queue: this process uses the broker ${own}, and the subscriber ` +
        `${other.service} uses ${other.broker}. Give all processes the same MUON_BROKER or --broker`,
      { id: "muon.client", notProcessed: true },
    );
  }
}

/** Creates the {@link FindElsewhere} function of a process. That function reads the registry only when it is called. */
export function createOtherBrokerFinder(
  registry: Registry,
  { clock, broker, brokerName }: {
    readonly clock: Clock;
    readonly broker: Pick<Broker, "can" | "queues">;
    readonly brokerName: () => string;
  },
): FindElsewhere {
  let subscribers: Promise<readonly RegisteredSubscription[]> = Promise.resolve([]);
  let readAt = -Infinity;
  const readSubscribers = async (previous: typeof subscribers): typeof subscribers => {
    using timeout = abortAfter(clock, REGISTRY_TIMEOUT);
    try {
      const records = await untilAborted(readRegisteredServices(registry, timeout.signal), timeout.signal);
      // Keep the subscribers of services that have disappeared from the registry, because a durable subscriber also
      // gets the events that are published while it restarts.
      const absentSubscribers = (await previous).filter(({ service }) =>
        records.every(({ name }) => name !== service)
      );
      return records.flatMap(subscriptionsOf).concat(absentSubscribers);
    } catch {
      // Keep the previous result, and log nothing. The components that depend on the registry log its failure.
      return await previous;
    }
  };
  const hasQueue = createQueueCheck(broker, clock);
  return async (topic, { maxAge, isUnheard }) => {
    if (clock.now() - readAt > maxAge) [readAt, subscribers] = [clock.now(), readSubscribers(subscribers)];
    const all = await subscribers;
    const ownName = brokerName();
    const other = all.find((one) =>
      one.isDurable && one.broker !== ownName && patternCovers(one.topic, topic)
    );
    if (other === undefined) return undefined;
    const ofTopic = all.filter((one) => patternCovers(one.topic, topic));
    if (ofTopic.some((one) => one.isDurable && one.broker === ownName)) return undefined;
    if (isUnheard) return other;
    // The queues of a broker that is not durable, such as NSQ, look like any other subscription in the registry.
    const isOnOwnKind = ofTopic.some((one) =>
      (one.isDurable || !broker.can.durable) && kindOf(one.broker) === kindOf(ownName)
    );
    // A broker that counts no subscribers may list only some queues: Kafka hides those that the account may not read.
    if (isOnOwnKind && broker.can.uncounted) return undefined;
    return (await hasQueue(topic) ?? isOnOwnKind) ? undefined : other;
  };
}

function subscriptionsOf({ name: service, endpoints, nodes }: ServiceRecord): RegisteredSubscription[] {
  const kinds = new Set(nodes.flatMap(({ metadata }): string | never[] => metadata?.broker ?? []));
  return endpoints.flatMap(({ metadata: { topic, [DURABLE_BROKER_KEY]: durableOn } }) =>
    topic === undefined ? [] : Array.from(
      durableOn === undefined ? kinds : [durableOn],
      (broker) => ({ service, broker, topic, isDurable: durableOn !== undefined }),
    )
  );
}

/** Returns the kind of server in a broker's name. `jetstream` also stores the events that `nats` publishes. */
function kindOf(brokerName: string): string {
  const kind = brokerName.split(/[:#]/, 1)[0]!;
  return kind === "jetstream" ? "nats" : kind;
}

/**
 * Creates a function that asks a broker whether it stores a queue of a topic. The registry cannot tell, because the
 * queue's service may be stopped, or know the broker by another address. The result is `undefined` if the broker does
 * not say.
 */
function createQueueCheck(
  broker: Pick<Broker, "can" | "queues">,
  clock: Clock,
): (topic: string) => Promise<boolean | undefined> {
  let topics: Promise<readonly string[] | undefined> = Promise.resolve([]);
  let readAt = -Infinity;
  const covers = (patterns: readonly string[] | undefined, topic: string): boolean | undefined =>
    patterns?.some((pattern) => patternCovers(pattern, topic));
  return async (topic) => {
    if (!broker.can.durable && !broker.can.simulatesDurable) return false;
    // Listing the queues counts their events, so a queue that has been found is not looked up again.
    if (covers(await topics, topic) || clock.now() - readAt <= QUEUES_MAX_AGE) {
      return covers(await topics, topic);
    }
    readAt = clock.now();
    topics = Promise.resolve(broker.queues?.()).then(
      (queues) => queues?.filter(({ queue }) => queue !== "").map(({ topic }) => topic),
      (): undefined => undefined,
    );
    return covers(await topics, topic);
  };
}

/**
 * Returns all services with their nodes, from the first event of a watch. Malformed records are dropped, because a
 * registry from a plugin may return anything.
 */
export async function readRegisteredServices(
  registry: Registry,
  signal: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  for await (const event of registry.watch({ signal })) {
    const services = event.type === "sync" ? event.services : [];
    return services.filter((record) => Array.isArray(record?.nodes) && record.nodes.every(Boolean));
  }
  return [];
}
