/**
 * The subscriptions of a service.
 *
 * @module
 */

import { captureContext } from "../../base/system/async_context.ts";
import type { DeliveryResult, Subscription } from "../../broker/broker.ts";
import { PausableSubscription } from "../../broker/pausable_subscription.ts";
import { brokerOf } from "../../broker/routes.ts";
import type { ServiceDefinition, SubscriptionDefinition } from "../../base/model/definition.ts";
import { MuonError } from "../../base/model/errors.ts";
import { type ListedQueue, sumOfQueues } from "../../base/model/event.ts";
import type { Timer } from "../../base/system/clock.ts";
import { redactCredentials } from "../../base/log/redact.ts";
import {
  combineHandlers,
  deliveryOptionsOf,
  eventHandler,
  groupMethodsByQueue,
  keyedTopicsWatcher,
  mergeSubscriptionOptions,
  SubscriptionStats,
  withoutPostponing,
} from "../../events/events.ts";
import { otherVersionsOf } from "./other_versions.ts";
import { postponeWhileUnready } from "./outage_retries.ts";
import { checkRunningOwners, checkStoredOwners } from "./queue_owners.ts";
import { drainAll, until } from "../../base/system/phases.ts";

import type { Outgoing } from "../../server/server_call.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";
import type { Readiness } from "./readiness.ts";
import { queueWork, type SharedWork } from "./shared_work.ts";
import type { StoredQueues } from "./stored_queues.ts";
import { isServerDown } from "../../base/system/server_errors.ts";
import { scoped } from "../../base/system/scopes.ts";

/** How often to check for subscriptions that cannot receive events, in ms. */
const PROBLEM_POLL_INTERVAL = 2_000;

/** A subscription that is open at the broker. */
interface OpenSubscription {
  readonly subscription: Subscription;
  readonly stats: SubscriptionStats;
  /** The subscription's queue as shared work, if the broker stores the events of that queue. */
  readonly work: SharedWork | undefined;
  /** Whether the broker keeps the subscription's events after this node has left. */
  readonly isDurable: boolean;
  /** The error with which the subscription has ended by itself. */
  endError?: Error | undefined;
  /** Whether it has been logged that the subscription cannot receive events. */
  hasLoggedProblem?: boolean;
  /** The warnings of the subscription that have already been logged. */
  loggedWarnings?: readonly string[];
}

/** Joins a queue. The signal cancels the wait. `ownersChecked` settles when the stored owners have been compared. */
type QueueJoiner = (signal: AbortSignal, ownersChecked: Promise<void>) => Promise<OpenSubscription>;

/** Options of {@link Subscriptions}. */
export interface SubscriptionsOptions {
  /** The options of the service, which include its subscriptions and their handlers. */
  readonly how: Pick<ServiceRuntimeOptions, "system" | "components" | "options" | "handled" | "onlySite">;
  /** Makes the calls of handlers, and publishes their events. */
  readonly outgoing: Outgoing;
  /** Is notified of each handled event, so that a node that was idle runs its readiness checks again. */
  readonly readiness: Pick<Readiness, "hasChecks" | "noteWork" | "failing">;
  /** Manages the subscriptions that can be paused. */
  readonly storedQueues: StoredQueues;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Is called with each subscription that is opened. The caller must close them, even after a failed start. */
  readonly own: (part: AsyncDisposable) => void;
  /** Closes a subscription that the broker returned after the start was canceled. */
  readonly lateDrain: (late: Subscription) => Promise<void>;
}

/** Subscribes to topics, and passes their events to handlers. */
export class Subscriptions {
  readonly #options: SubscriptionsOptions;
  #openSubscriptions: OpenSubscription[] = [];
  readonly #stats: SubscriptionStats[] = [];
  readonly #runningHandlers = new Set<Promise<unknown>>();
  #missingQueues = new Set<QueueJoiner>();
  #timer: Timer | undefined;

  constructor(options: SubscriptionsOptions) {
    this.#options = options;
  }

  /** The statistics of each subscription. */
  get stats(): readonly SubscriptionStats[] {
    return this.#stats;
  }

  /** The event handlers in progress. */
  get handling(): ReadonlySet<Promise<unknown>> {
    return this.#runningHandlers;
  }

  /** The subscriptions that cannot receive events, by name, each with the reason. The result may be shown to any caller. */
  get problems(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#openSubscriptions.flatMap((openSubscription) => {
      const problem = problemOf(openSubscription);
      return problem === undefined ? [] : [[nameOf(openSubscription), problem]];
    }));
  }

  /** The warnings that an operator must act on, by the name of the subscription. The result may be shown to any caller. */
  get warnings(): Readonly<Record<string, string>> {
    const byName = Map.groupBy(
      this.#openSubscriptions.filter((openSubscription) => warningsOf(openSubscription).length > 0),
      nameOf,
    );
    return Object.fromEntries(
      Array.from(byName, ([name, group]) => [name, [...new Set(group.flatMap(warningsOf))].join("; ")]),
    );
  }

  /** Returns the number of warnings of a subscription. */
  countWarnings(stats: SubscriptionStats): number {
    return this.#openSubscriptions.filter((openSubscription) => openSubscription.stats === stats).flatMap(
      warningsOf,
    ).length;
  }

  /** Whether a subscription can receive events. */
  receives(stats: SubscriptionStats): boolean {
    const matchingSubscriptions = this.#openSubscriptions.filter((candidate) => candidate.stats === stats);
    return matchingSubscriptions.length > 0 &&
      matchingSubscriptions.every((candidate) => problemOf(candidate) === undefined);
  }

  /** The stored queues from which this node currently takes events. */
  get work(): readonly SharedWork[] {
    return this.#openSubscriptions.flatMap((openSubscription) => {
      const isPaused = openSubscription.subscription instanceof PausableSubscription &&
        openSubscription.subscription.paused;
      return openSubscription.work === undefined || isPaused || problemOf(openSubscription) !== undefined
        ? []
        : [openSubscription.work];
    });
  }

  /** The events that wait in the memory of this process. */
  get backlogs(): readonly ListedQueue[] {
    return sumOfQueues(
      this.#openSubscriptions.flatMap(({ subscription: { backlog }, stats: { labels: { topic, queue } } }) =>
        backlog === undefined ? [] : [{ topic, queue, members: 1, ...backlog }]
      ),
    );
  }

  /** Creates the handlers, and checks that no other service has the queues. Joins no queue yet. */
  async prepare(signal: AbortSignal): Promise<void> {
    const {
      how: { system, components, options, handled, onlySite },
      outgoing,
      stopping,
      own: closeLater,
      lateDrain,
    } = this.#options;
    const { readiness, storedQueues } = this.#options;
    const { broker, codecs, log, recorder, registry } = components;
    const run = captureContext(system.platform);
    const host = {
      clock: system.clock,
      platform: system.platform,
      outgoing,
      log,
      entropy: system.entropy,
      stopping,
    };
    const recordKeyedTopic = keyedTopicsWatcher(log);
    // Prepare all subscriptions first, so that an invalid subscription throws before any queue is joined.
    const queueJoiners = Array.from(
      groupMethodsByQueue(handled),
      (methods): QueueJoiner => {
        const { definition } = methods[0]!;
        const sharedOptions = mergeSubscriptionOptions(methods.map(({ subscription }) => subscription));
        const { topic, queue } = sharedOptions;
        const stats = this.#statsFor(definition, sharedOptions);
        const othersMayRead = queue === undefined
          ? undefined
          // A process with only a site cannot see other nodes, not even during a deployment, so it assumes that another
          // node may read the event.
          : onlySite !== undefined
          ? (): Promise<boolean> => Promise.resolve(true)
          : otherVersionsOf(definition, { registry, clock: system.clock, handled });
        const handlers = methods.map((method, index) => {
          const subscription = { ...method.subscription, ...index > 0 && { isAdditional: true } };
          const interceptors = options.interceptors ?? [];
          const handler = eventHandler({
            ...method,
            subscription,
            codecs,
            host,
            recorder,
            stats,
            othersMayRead,
            interceptors,
          });
          return scoped(components.inScope, handler);
        });
        const combinedHandler = combineHandlers(handlers, run);
        const { can, owners } = brokerOf(broker, topic);
        const claims = owners !== undefined && methods.some(({ subscription }) => !subscription.sharedQueue);
        const deliveryOptions = {
          ...deliveryOptionsOf(sharedOptions, options.eventRetry),
          ...claims && { owner: definition.name },
        };
        const handleDelivery = !can.postpone
          ? withoutPostponing(combinedHandler, log)
          : readiness.hasChecks
          ? postponeWhileUnready(combinedHandler, { readiness, retry: deliveryOptions.retry, system })
          : combinedHandler;
        const subscribe = (): Promise<Subscription> =>
          broker.subscribe(
            topic,
            (delivery) => {
              if (queue !== undefined) recordKeyedTopic(queue, delivery);
              // Run the handler in the service's own async context, because the broker may deliver inside the context of
              // another event or of the publisher.
              return this.#trackHandler(run(handleDelivery, delivery));
            },
            deliveryOptions,
          );
        const isStored = queue !== undefined && (can.keepsQueues ?? can.durable);
        const isDurable = isStored && sharedOptions.durable !== false;
        const sharedWork = isStored
          ? queueWork({ service: definition.name, topic, queue }, components)
          : undefined;
        return async (signal, ownersChecked) => {
          // A service that is refused one queue must not create or claim its others.
          if (owners !== undefined) await ownersChecked;
          const pendingSubscription = sharedWork !== undefined && readiness.hasChecks
            ? storedQueues.add({ work: sharedWork, labels: stats.labels }, subscribe)
            : subscribe();
          const brokerSubscription = await until(signal, pendingSubscription, lateDrain);
          closeLater(brokerSubscription);
          return { subscription: brokerSubscription, stats, work: sharedWork, isDurable };
        };
      },
    );
    await checkRunningOwners(handled.map(({ definition }) => definition), components, { signal });
    this.#missingQueues = new Set(queueJoiners);
  }

  /**
   * Joins the queues that are not joined yet. They are joined concurrently, because a server may take seconds for each.
   *
   * @throws The error of a queue. It says that a server is down only if no queue has another error.
   */
  async joinMissing(signal: AbortSignal): Promise<void> {
    const { handled, components } = this.#options.how;
    const ownersChecked = checkStoredOwners(handled.map(({ definition }) => definition), components, signal);
    ownersChecked.catch(() => {});
    const results = await Promise.allSettled(Array.from(this.#missingQueues, async (join) => {
      this.#watchSubscription(await join(signal, ownersChecked));
      this.#missingQueues.delete(join);
    }));
    const errors = results.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
    if (errors.length > 0) throw errors.find((error) => !isServerDown(error)) ?? errors[0];
  }

  #watchSubscription(openSubscription: OpenSubscription): void {
    const { subscription } = openSubscription;
    this.#openSubscriptions.push(openSubscription);
    this.#logWarnings(openSubscription);
    if ("problem" in subscription || "warnings" in subscription) this.#timer ??= this.#schedulePoll();
    Promise.resolve(subscription.closed).catch((error: Error) => error).then((reason) => {
      openSubscription.endError = reason;
      this.#logProblems();
    });
  }

  /** Returns the statistics for a subscription. Subscriptions with the same service, topic and queue share them. */
  #statsFor(
    { name: service }: ServiceDefinition,
    { topic, queue = "" }: SubscriptionDefinition,
  ): SubscriptionStats {
    const existingStats = this.#stats.find(({ labels }) =>
      labels.service === service && labels.topic === topic && labels.queue === queue
    );
    if (existingStats === undefined) this.#stats.push(new SubscriptionStats({ service, topic, queue }));
    return existingStats ?? this.#stats.at(-1)!;
  }

  #schedulePoll(): Timer {
    return this.#options.how.system.clock.after(PROBLEM_POLL_INTERVAL, () => {
      this.#timer = this.#schedulePoll();
      this.#logProblems();
    }, { routine: true });
  }

  #logProblems(): void {
    const { log } = this.#options.how.components;
    for (const openSubscription of this.#openSubscriptions) {
      const [problem, { labels }] = [problemOf(openSubscription), openSubscription.stats];
      if (problem !== undefined && !openSubscription.hasLoggedProblem) {
        log.error("a subscription receives no events", { ...labels, problem });
      }
      if (problem === undefined && openSubscription.hasLoggedProblem) {
        log.info("a subscription receives events again", labels);
      }
      openSubscription.hasLoggedProblem = problem !== undefined;
      this.#logWarnings(openSubscription);
    }
  }

  #logWarnings(openSubscription: OpenSubscription): void {
    const { log } = this.#options.how.components;
    const { loggedWarnings = [], stats: { labels } } = openSubscription;
    const warnings = warningsOf(openSubscription);
    for (const warning of warnings) {
      if (!loggedWarnings.includes(warning)) {
        log.warn("a subscription needs attention", { ...labels, warning });
      }
    }
    if (loggedWarnings.length > 0 && warnings.length === 0) {
      log.info("a subscription is in order again", labels);
    }
    openSubscription.loggedWarnings = warnings;
  }

  /** Tracks an event handler while it is running. */
  #trackHandler(handling: Promise<DeliveryResult>): Promise<DeliveryResult> {
    const untrackHandler = (): void => void this.#runningHandlers.delete(handling);
    this.#runningHandlers.add(handling);
    this.#options.how.system.clock.track?.(handling);
    this.#options.readiness.noteWork();
    handling.then(untrackHandler, untrackHandler);
    return handling;
  }

  /** Like {@link Subscriptions.drain}, but ends only the subscriptions whose events the broker keeps. */
  async drainDurable(signal: AbortSignal): Promise<void> {
    const durable = this.#openSubscriptions.filter(({ isDurable }) => isDurable);
    this.#openSubscriptions = this.#openSubscriptions.filter(({ isDurable }) => !isDurable);
    await drainAll(durable.map(({ subscription }) => subscription), signal);
  }

  /** Ends the subscriptions, and waits until all events that have arrived are handled, or until the signal is aborted. */
  async drain(signal: AbortSignal): Promise<void> {
    this.#timer?.cancel();
    await drainAll(this.#openSubscriptions.splice(0).map(({ subscription }) => subscription), signal);
  }

  /** Whether there are subscriptions that were not drained. */
  get isOpen(): boolean {
    return this.#openSubscriptions.length > 0;
  }
}

function nameOf({ stats }: OpenSubscription): string {
  return `subscription to ${stats.labels.topic}`;
}

function warningsOf({ subscription }: OpenSubscription): readonly string[] {
  return subscription.warnings?.map((warning) => redactCredentials(warning)) ?? [];
}

function problemOf({ subscription, endError }: OpenSubscription): string | undefined {
  const problem = endError ?? subscription.problem;
  return problem === undefined ? undefined : redactCredentials(MuonError.from(problem).detail);
}
