/**
 * Consumes queues on behalf of services on the edge, which cannot wait for events, and pushes each event to the
 * service.
 *
 * @module
 */

import type {
  Broker,
  Delivery,
  DeliveryResult,
  SubscribeOptions,
  Subscription,
} from "../../runtime/broker/broker.ts";
import { brokerOf } from "../../runtime/broker/routes.ts";
import {
  type AnnouncedSubscription,
  type PushResponse,
  type SubscriptionAnnouncement,
  subscriptionName,
} from "./wire.ts";
import { messageOf } from "../../runtime/base/model/errors.ts";
import { RecordWatch } from "../../runtime/base/model/record/record_watch.ts";
import type { BuiltInResource, Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { deadlineIn } from "../../runtime/base/system/phases.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { EDGE_SECRET, EdgeKey } from "../../runtime/base/system/edge_key.ts";
import { fetchOf } from "../../runtime/base/http/fetch.ts";
import { toBase64 } from "../../runtime/base/util/bytes.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";
import { announcementsOf, EdgeDirectory, QUEUE_GRACE_PERIOD } from "./directory.ts";
import { EdgeSite, type EdgeSiteDependencies } from "./site.ts";

/** The interval at which the age of records is checked and failed operations are retried, in ms. */
const RECONCILE_INTERVAL = 1_000;
/**
 * The delay before an event is pushed again while its service is unreachable, in ms. It doubles from `first` up to
 * `longest`.
 */
const PUSH_BACKOFF = { first: 50, longest: 2_000 };
/**
 * How long to wait for the record of a newly registered service (`within`), and how often to check for it (`every`), in
 * ms.
 */
const JOIN_WAIT = { within: 3_000, every: 20 };
/** How long a subscription that is ending waits for the responses to its pushed events, in ms. */
const DRAIN_TIMEOUT = 2_000;

/** A subscription that a service has announced, and the edge addresses that serve it. */
interface DesiredSubscription {
  readonly service: string;
  readonly announced: AnnouncedSubscription;
  readonly sites: EdgeSite[];
}

/** A broker subscription that this process holds on behalf of a service on the edge. */
interface ActiveSubscription {
  wanted: DesiredSubscription;
  readonly options: string;
  readonly subscription: Subscription;
}

/** Pushes events to services on the edge. */
export interface EdgePusher extends AsyncDisposable {
  /**
   * Waits until the queues of a service's subscriptions are being consumed. Returns `undefined` on success, and
   * otherwise the reason.
   */
  joined(service: string, subscriptions: readonly string[], signal: AbortSignal): Promise<string | undefined>;
}

/** The resource that pushes events to the edge while `muon.event` runs. */
export const edgePushes: Resource<EdgePusher> & BuiltInResource = {
  name: "pushes to the edge",
  isBuiltIn: true,
  open(context) {
    const { registry, log, setting, system: { clock, random } } = context;
    const secret = setting(`--${EDGE_SECRET}`, "");
    if (secret !== "") return new Pusher(context, new EdgeKey(secret, clock));
    const reportedServices = new Set<string>();
    const recordWatch = new RecordWatch({
      registry,
      clock,
      random,
      log,
      changed(service, records) {
        const hasSubscriptions = announcementsOf(records).some((signed) =>
          Object.values(signed).join().includes('"topic"')
        );
        if (!hasSubscriptions || reportedServices.has(service)) return;
        reportedServices.add(service);
        log.error("a service on the edge gets no events: set its MUON_EDGE_SECRET for muon os, too", {
          service,
        });
      },
    });
    return {
      joined: () => Promise.resolve("muon os has no MUON_EDGE_SECRET"),
      [Symbol.asyncDispose]: () => recordWatch[Symbol.asyncDispose](),
    };
  },
};

class Pusher implements EdgePusher {
  readonly #context: ResourceContext;
  readonly #broker: Broker;
  readonly #directory: EdgeDirectory;
  readonly #siteContext: EdgeSiteDependencies;
  readonly #recordWatch: RecordWatch;
  readonly #closeController = new AbortController();
  readonly #runningLoop: Promise<void>;
  readonly #activeSubscriptions = new Map<string, ActiveSubscription>();
  readonly #pendingUnsubscribes = new Set<Promise<void>>();
  /** For each subscription that could not be made, the last error that was logged. */
  readonly #subscribeErrors = new Map<string, string>();
  #sites = new Map<string, EdgeSite>();
  #wakeUp = new AbortController();
  #storeSync: Promise<void> | undefined;

  constructor(context: ResourceContext, key: EdgeKey) {
    const { registry, log, system: { clock, random, platform } } = this.#context = context;
    const { broker, tls } = processOf(context);
    const directory = this.#directory = new EdgeDirectory(context, key);
    this.#broker = broker!;
    this.#siteContext = {
      fetch: fetchOf(platform, tls),
      key,
      clock,
      log,
      signal: this.#closeController.signal,
    };
    this.#recordWatch = new RecordWatch({
      registry,
      clock,
      random,
      log,
      changed: (service, records) => void (directory.changed(service, records) && this.#wakeUp.abort()),
    });
    this.#runningLoop = this.#run();
  }

  async joined(
    service: string,
    subscriptions: readonly string[],
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const { clock } = this.#context.system;
    const names = subscriptions.map((subscription) => `${service} ${subscription}`);
    for (const deadline = clock.now() + JOIN_WAIT.within;; await sleep(clock, JOIN_WAIT.every, { signal })) {
      const missingName = names.find((name) => !this.#activeSubscriptions.has(name));
      if (missingName === undefined) return undefined;
      if (clock.now() < deadline) continue;
      return this.#subscribeErrors.get(missingName) ??
        "muon os has no record of it that is signed with its own MUON_EDGE_SECRET";
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeController.abort();
    this.#wakeUp.abort();
    await this.#recordWatch[Symbol.asyncDispose]();
    await this.#runningLoop;
    for (const joined of this.#activeSubscriptions.values()) this.#unsubscribe(joined);
    await Promise.all(this.#pendingUnsubscribes);
  }

  async #run(): Promise<void> {
    const { log, system: { clock } } = this.#context;
    while (!this.#closeController.signal.aborted) {
      const { signal } = this.#wakeUp = new AbortController();
      await this.#reconcileSubscriptions().catch((error) =>
        log.error("cannot follow the subscriptions of the edge", { error })
      );
      // Do not await the store, because a slow store must not delay events.
      if (!this.#closeController.signal.aborted) {
        this.#storeSync ??= this.#directory.syncWithStore().finally(() => this.#storeSync = undefined);
      }
      await sleep(clock, RECONCILE_INTERVAL, { signal, background: true }).catch(() => {});
    }
  }

  async #reconcileSubscriptions(): Promise<void> {
    // Wait until the port is open if the broker delivers events to that port. The port opens only after the resources.
    if (this.#broker.protocol !== undefined && this.#context.address() === undefined) return;
    const { entries, missing: missingAnnouncements } = await this.#directory.poll();
    const now = this.#context.system.clock.now();
    const [previousSites, sites] = [this.#sites, this.#sites = new Map<string, EdgeSite>()];
    const siteOf = (announcement: SubscriptionAnnouncement): EdgeSite => {
      const name = `${announcement.secure} ${announcement.address}`;
      sites.set(
        name,
        sites.get(name) ?? previousSites.get(name) ?? new EdgeSite(announcement, this.#siteContext),
      );
      return sites.get(name)!;
    };
    const desiredSubscriptions = new Map<string, DesiredSubscription>();
    const announcedNames = new Set<string>();
    for (const { announcement, lastListedAt: listed } of entries) {
      const { service, subscriptions } = announcement;
      const site = siteOf(announcement);
      // With a broker that stores nothing, stay subscribed even without a record, because that broker drops the events
      // of a queue without consumers.
      const staysSubscribed = this.#broker.can.durable
        ? now - listed < QUEUE_GRACE_PERIOD
        : listed > -Infinity;
      for (const subscription of subscriptions) {
        const name = `${service} ${subscriptionName(subscription)}`;
        announcedNames.add(name);
        if (!staysSubscribed) continue;
        if (!desiredSubscriptions.has(name)) {
          desiredSubscriptions.set(name, { service, announced: subscription, sites: [] });
        }
        desiredSubscriptions.get(name)!.sites.push(site);
      }
    }
    for (const site of new Set(missingAnnouncements.map(siteOf))) void site.wake();
    for (const [name, joined] of this.#activeSubscriptions) {
      if (desiredSubscriptions.has(name)) continue;
      this.#activeSubscriptions.delete(name);
      this.#unsubscribe(joined, { forGood: !announcedNames.has(name) });
    }
    await Promise.all(
      Array.from(desiredSubscriptions, ([name, subscription]) => this.#subscribe(name, subscription)),
    );
  }

  async #subscribe(name: string, desired: DesiredSubscription): Promise<void> {
    const { service, announced: { topic } } = desired;
    const options = optionsOf(desired);
    const oldSubscription = this.#activeSubscriptions.get(name);
    if (oldSubscription !== undefined) oldSubscription.wanted = desired;
    if (oldSubscription?.options === JSON.stringify(options)) return;
    try {
      const getDesiredSubscription = (): DesiredSubscription =>
        (this.#activeSubscriptions.get(name) ?? { wanted: { ...desired, sites: [] } }).wanted;
      const subscription = await this.#broker.subscribe(
        topic,
        (delivery) => this.#deliverEvent(delivery, getDesiredSubscription),
        options,
      );
      const activeSubscription = { wanted: desired, options: JSON.stringify(options), subscription };
      this.#activeSubscriptions.set(name, activeSubscription);
      this.#subscribeErrors.delete(name);
      // Forget a subscription that has closed, so that the next reconciliation subscribes again.
      const onClosed = (): unknown =>
        this.#activeSubscriptions.get(name) === activeSubscription && this.#activeSubscriptions.delete(name);
      Promise.resolve(subscription.closed).then(onClosed, onClosed);
      if (oldSubscription !== undefined) this.#unsubscribe(oldSubscription);
    } catch (error) {
      if (this.#subscribeErrors.get(name) === messageOf(error)) return;
      this.#subscribeErrors.set(name, messageOf(error));
      this.#context.log.error("cannot subscribe for a service on the edge", { service, topic, error });
    }
  }

  /** @param how `forGood`: the service has removed the subscription, so its queue may be deleted. */
  #unsubscribe({ subscription, wanted: desired }: ActiveSubscription, { forGood = false } = {}): void {
    const { log, system: { clock } } = this.#context;
    const { topic, options: { queue } } = desired.announced;
    const pendingUnsubscribe = (async () => {
      using deadline = deadlineIn(clock, DRAIN_TIMEOUT);
      await subscription.drain(deadline.signal);
      await subscription[Symbol.asyncDispose]();
      if (!forGood || queue !== undefined) return;
      const queueName = optionsOf(desired).queue!;
      const state = (await this.#broker.queues?.())?.find((queueState) =>
        queueState.topic === topic && queueState.queue === queueName
      );
      if (state !== undefined && state.waiting > 0) {
        return log.warn("the queue of a removed subscription still has events", { topic, queue: queueName });
      }
      // Deleting fails while another node of `muon os` still consumes the queue. It succeeds for the last node.
      await this.#broker.deleteQueue?.(topic, queueName);
    })().catch((error) => log.debug("a queue of the edge was not left in order", { topic, error }))
      .finally(() => this.#pendingUnsubscribes.delete(pendingUnsubscribe));
    this.#pendingUnsubscribes.add(pendingUnsubscribe);
  }

  /**
   * Pushes an event to its service. While no address accepts the event, waits and retries instead of failing, because
   * the broker would count each failure as an attempt.
   */
  async #deliverEvent(
    { topic, attempt, message, signal, setAwaitsForward }: Delivery,
    getDesiredSubscription: () => DesiredSubscription,
  ): Promise<DeliveryResult> {
    const { id, key, header, body } = message;
    const encodedMessage = { id, key, header, body: toBase64(body) };
    for (let pushCount = 1;; pushCount++) {
      const { service, announced, sites } = getDesiredSubscription();
      const event = {
        service,
        subscription: subscriptionName(announced),
        topic,
        attempt,
        canPostpone: brokerOf(this.#broker, topic).can.postpone,
        message: encodedMessage,
      };
      for (const site of sites) {
        const response = await site.push(event, {
          timeout: announced.timeout,
          signal,
          sending: () => setAwaitsForward?.(false),
        });
        if (response !== undefined && response.result !== "unknown") return resultOf(response);
      }
      setAwaitsForward?.(true);
      await sleep(this.#context.system.clock, backoff(PUSH_BACKOFF, pushCount), { signal, background: true });
    }
  }
}

/**
 * Returns the options for subscribing at the broker. A subscription without a queue gets a queue of its own, so that
 * the nodes of `muon os` share its events. That queue begins with new events, as such a subscription does in a process.
 */
function optionsOf({ service, announced: { member, options } }: DesiredSubscription): SubscribeOptions {
  if (options.queue !== undefined) return options;
  return { ...options, queue: `edge.${service}.${member}`, from: options.from ?? "new" };
}

function resultOf(response: PushResponse): DeliveryResult {
  if (response.result === "handled") return;
  if (response.result === "retry") return { retry: response.delay, counted: response.counted !== false };
  if (response.result === "dead_letter") return { deadLetter: response.reason };
  throw new Error(
    "reason" in response ? response.reason : `the edge has responded with "${response.result}"`,
  );
}
