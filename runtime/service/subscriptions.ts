/**
 * The subscriptions of a service.
 *
 * @module
 */

import { captureContext } from "../system/async_context.ts";
import type { DeliveryResult, Subscription } from "../broker/broker.ts";
import { PausableSubscription } from "../broker/pausable_subscription.ts";
import { brokerOf } from "../broker/routes.ts";
import type { ServiceDefinition, SubscriptionDefinition } from "../model/definition.ts";
import { MuonError } from "../model/errors.ts";
import { type ListedQueue, sumOfQueues } from "../model/event.ts";
import type { Timer } from "../system/clock.ts";
import { redact } from "../system/redact.ts";
import { SubscriptionStats } from "../events/event_stats.ts";
import { eventHandler } from "../events/event_handler.ts";
import { withoutPostponing } from "../events/postponing.ts";
import { otherVersionsOf } from "./other_versions.ts";
import { drainAll, until } from "../mesh/phases.ts";
import {
  allOf,
  deliveryOptionsOf,
  FURTHER_METHODS,
  keyedTopicsWatcher,
  membersOf,
  sharedOptions,
} from "../events/queue_handlers.ts";

import type { Outgoing } from "../server/server_call.ts";
import type { ServiceRuntimeOptions } from "./start_options.ts";
import type { Readiness } from "./readiness.ts";
import { queueWork, type SharedWork } from "./shared_work.ts";
import type { StoredQueues } from "./stored_queues.ts";
import { scoped } from "../system/scopes.ts";

/** How often to look for subscriptions that cannot receive events, in ms. */
const LOOK = 2_000;

/** A subscription at the broker. */
interface Open {
  readonly made: Subscription;
  readonly stats: SubscriptionStats;
  /** Its queue, if the broker stores the events of that queue. */
  readonly work: SharedWork | undefined;
  /** Why it has ended by itself. */
  ended?: Error | undefined;
  /** Whether the log says that it cannot receive events. */
  logged?: boolean;
  /** Its warnings that the log has. */
  warned?: readonly string[];
}

/** Options of {@link Subscriptions}. */
export interface SubscriptionsOptions {
  /** The topics, and what handles their events. */
  readonly how: Pick<ServiceRuntimeOptions, "system" | "components" | "options" | "handled" | "onlySite">;
  /** Makes the calls of handlers, and publishes their events. */
  readonly outgoing: Outgoing;
  /** Learns of each handled event, so that a node with work repeats its checks. */
  readonly readiness: Pick<Readiness, "hasChecks" | "noteWork">;
  /** Gets the subscriptions that may pause. */
  readonly storedQueues: StoredQueues;
  /** Aborted when the service stops. */
  readonly stopping: AbortSignal;
  /** Called for each subscription. The caller closes it, also after a failed start. */
  readonly own: (part: AsyncDisposable) => void;
  /** Closes a subscription that the broker returned after the start was canceled. */
  readonly lateDrain: (late: Subscription) => Promise<void>;
}

/** Subscribes to topics, and passes their events to handlers. */
export class Subscriptions {
  readonly #options: SubscriptionsOptions;
  readonly #open: Open[] = [];
  readonly #stats: SubscriptionStats[] = [];
  readonly #handling = new Set<Promise<unknown>>();
  #timer: Timer | undefined;

  constructor(options: SubscriptionsOptions) {
    this.#options = options;
  }

  /** Counts the events of each subscription. */
  get stats(): readonly SubscriptionStats[] {
    return this.#stats;
  }

  /** The event handlers in progress. */
  get handling(): ReadonlySet<Promise<unknown>> {
    return this.#handling;
  }

  /** Why subscriptions cannot receive events, by their names. Anyone may see it. */
  get deaf(): Readonly<Record<string, string>> {
    return Object.fromEntries(this.#open.flatMap((open) => {
      const problem = problemOf(open);
      return problem === undefined ? [] : [[nameOf(open), problem]];
    }));
  }

  /** What an operator has to change, by the names of the subscriptions. Anyone may see it. */
  get warnings(): Readonly<Record<string, string>> {
    const byName = Map.groupBy(this.#open.filter((open) => warningsOf(open).length > 0), nameOf);
    return Object.fromEntries(
      Array.from(byName, ([name, open]) => [name, [...new Set(open.flatMap(warningsOf))].join("; ")]),
    );
  }

  /** Returns the number of warnings of a subscription. */
  countWarnings(stats: SubscriptionStats): number {
    return this.#open.filter((open) => open.stats === stats).flatMap(warningsOf).length;
  }

  /** Whether a subscription can receive events. */
  receives(stats: SubscriptionStats): boolean {
    const open = this.#open.filter((one) => one.stats === stats);
    return open.length > 0 && open.every((one) => problemOf(one) === undefined);
  }

  /** The stored queues from which this node takes events now. */
  get work(): readonly SharedWork[] {
    return this.#open.flatMap((open) => {
      const isPaused = open.made instanceof PausableSubscription && open.made.paused;
      return open.work === undefined || isPaused || problemOf(open) !== undefined ? [] : [open.work];
    });
  }

  /** The events that wait in the memory of this process. */
  get backlogs(): readonly ListedQueue[] {
    return sumOfQueues(
      this.#open.flatMap(({ made: { backlog }, stats: { labels: { topic, queue } } }) =>
        backlog === undefined ? [] : [{ topic, queue, members: 1, ...backlog }]
      ),
    );
  }

  /** Subscribes to all topics at the same time, as a server may take seconds for each. */
  async subscribe(signal: AbortSignal): Promise<void> {
    const { how: { system, components, options, handled, onlySite }, outgoing, stopping, own, lateDrain } =
      this.#options;
    const { readiness, storedQueues } = this.#options;
    const { broker, codecs, log, recorder, registry } = components;
    const run = captureContext(system.platform);
    const host = {
      clock: system.clock,
      outgoing,
      log,
      entropy: system.entropy,
      stopping,
    };
    const queues = new Map<string, string>();
    const noteKey = keyedTopicsWatcher(log);
    // Invalid subscriptions throw here, before any queue is joined.
    const joins = Array.from(membersOf(handled), (methods): () => Promise<Open> => {
      const { definition } = methods[0]!;
      const shared = sharedOptions(methods.map(({ subscription }) => subscription));
      const { topic, queue } = shared;
      const other = queues.get(`${topic} ${queue}`);
      if (queue !== undefined && other !== undefined) {
        log.warn("two services share a queue, so each gets only some of its events", {
          topic,
          queue,
          services: `${other}, ${definition.name}`,
        });
      }
      queues.set(`${topic} ${queue}`, definition.name);
      const stats = this.#counting(definition, shared);
      const othersMayRead = queue === undefined
        ? undefined
        // Such a process sees no other node, not even during a deployment.
        : onlySite !== undefined
        ? (): Promise<boolean> => Promise.resolve(true)
        : otherVersionsOf(definition, { registry, clock: system.clock, handled });
      const handlers = methods.map((method, at) => {
        const subscription = { ...method.subscription };
        if (at > 0) FURTHER_METHODS.add(subscription);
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
      const handleAll = allOf(handlers, run);
      const { can } = brokerOf(broker, topic);
      const handle = can.postpone ? handleAll : withoutPostponing(handleAll, log);
      const subscribe = (): Promise<Subscription> =>
        broker.subscribe(
          topic,
          (delivery) => {
            if (queue !== undefined) noteKey(queue, delivery);
            // The broker may deliver inside the async context of another event or of the publisher.
            return this.#handle(run(handle, delivery));
          },
          deliveryOptionsOf(shared, options.eventRetry),
        );
      const isStored = queue !== undefined && (can.keepsQueues ?? can.durable);
      const work = isStored ? queueWork({ service: definition.name, topic, queue }, components) : undefined;
      return async () => {
        const subscribing = work !== undefined && readiness.hasChecks
          ? storedQueues.add({ work, labels: stats.labels }, subscribe)
          : subscribe();
        const made = await until(signal, subscribing, lateDrain);
        own(made);
        return { made, stats, work };
      };
    });
    const results = await Promise.allSettled(joins.map((join) => join()));
    for (const result of results) if (result.status === "fulfilled") this.#watch(result.value);
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  #watch(open: Open): void {
    const { made } = open;
    this.#open.push(open);
    this.#logWarnings(open);
    if ("problem" in made || "warnings" in made) this.#timer ??= this.#lookLater();
    Promise.resolve(made.closed).catch((error: Error) => error).then((reason) => {
      open.ended = reason;
      this.#logProblems();
    });
  }

  /** Subscriptions with the same labels count together. */
  #counting(
    { name: service }: ServiceDefinition,
    { topic, queue = "" }: SubscriptionDefinition,
  ): SubscriptionStats {
    const same = this.#stats.find(({ labels }) =>
      labels.service === service && labels.topic === topic && labels.queue === queue
    );
    if (same === undefined) this.#stats.push(new SubscriptionStats({ service, topic, queue }));
    return same ?? this.#stats.at(-1)!;
  }

  #lookLater(): Timer {
    return this.#options.how.system.clock.after(LOOK, () => {
      this.#timer = this.#lookLater();
      this.#logProblems();
    }, { routine: true });
  }

  #logProblems(): void {
    const { log } = this.#options.how.components;
    for (const open of this.#open) {
      const [problem, { labels }] = [problemOf(open), open.stats];
      if (problem !== undefined && !open.logged) {
        log.error("a subscription receives no events", { ...labels, problem });
      }
      if (problem === undefined && open.logged) log.info("a subscription receives events again", labels);
      open.logged = problem !== undefined;
      this.#logWarnings(open);
    }
  }

  #logWarnings(open: Open): void {
    const { log } = this.#options.how.components;
    const { warned = [], stats: { labels } } = open;
    const warnings = warningsOf(open);
    for (const warning of warnings) {
      if (!warned.includes(warning)) log.warn("a subscription needs attention", { ...labels, warning });
    }
    if (warned.length > 0 && warnings.length === 0) log.info("a subscription is in order again", labels);
    open.warned = warnings;
  }

  /** Tracks the event handlers in progress. */
  #handle(handling: Promise<DeliveryResult>): Promise<DeliveryResult> {
    const over = (): void => void this.#handling.delete(handling);
    this.#handling.add(handling);
    this.#options.how.system.clock.track?.(handling);
    this.#options.readiness.noteWork();
    handling.then(over, over);
    return handling;
  }

  /** Ends the subscriptions, and waits until all events that have arrived are handled, or for the signal. */
  async drain(signal: AbortSignal): Promise<void> {
    this.#timer?.cancel();
    await drainAll(this.#open.splice(0).map(({ made }) => made), signal);
  }

  /** Whether there are subscriptions that were not drained. */
  get isOpen(): boolean {
    return this.#open.length > 0;
  }
}

function nameOf({ stats }: Open): string {
  return `subscription to ${stats.labels.topic}`;
}

function warningsOf({ made }: Open): readonly string[] {
  return made.warnings?.map((warning) => redact(warning)) ?? [];
}

function problemOf({ made, ended }: Open): string | undefined {
  const problem = ended ?? made.problem;
  return problem === undefined ? undefined : redact(MuonError.from(problem).detail);
}
