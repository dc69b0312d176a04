/**
 * Joins the queues of services on the edge, which cannot wait for events, and pushes each event to them.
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
import { HELD_BACK } from "../../runtime/broker/member.ts";
import {
  type Announced,
  type Announcement,
  type PushResponse,
  subscriptionName,
} from "../../runtime/edge/push_wire.ts";
import { messageOf } from "../../runtime/model/errors.ts";
import { RecordWatch } from "../../runtime/model/record/record_watch.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { deadlineIn } from "../../runtime/mesh/phases.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { EDGE_SECRET, EdgeKey } from "../../runtime/system/edge_key.ts";
import { fetchOf } from "../../runtime/system/fetch.ts";
import { toBase64 } from "../../runtime/util/bytes.ts";
import { announcementsOf, EdgeDirectory, LINGER } from "./edge_directory.ts";
import { EdgeSite, type SiteContext } from "./edge_site.ts";

/** How often records are checked for their age, and what has failed is tried again, in ms. */
const LOOK = 1_000;
/** Pause of an event that waits for its service, in ms. It doubles up to the longest. */
const WAIT = { first: 50, longest: 2_000 };
/** How long a new record may take to arrive, and how often that is checked, in ms. */
const JOIN = { within: 3_000, every: 20 };
/** How long a subscription that ends waits for the responses to its events, in ms. */
const DRAIN = 2_000;

/** A subscription of a service, and the addresses that have it. */
interface Wanted {
  readonly service: string;
  readonly announced: Announced;
  readonly sites: EdgeSite[];
}

/** A membership in a queue. */
interface Joined {
  wanted: Wanted;
  readonly options: string;
  readonly subscription: Subscription;
}

/** What pushes events. */
export interface Pushes extends AsyncDisposable {
  /** Waits until it has joined the queues of some subscriptions. Returns why it has not. */
  joined(service: string, subscriptions: readonly string[], signal: AbortSignal): Promise<string | undefined>;
}

/** Pushes events while `muon.event` runs. */
export const edgePushes: Resource<Pushes> = {
  name: "pushes to the edge",
  open(context) {
    const { registry, log, setting, system: { clock, random } } = context;
    const secret = setting(`--${EDGE_SECRET}`, "");
    if (secret !== "") return new Pusher(context, new EdgeKey(secret, clock));
    const told = new Set<string>();
    const watch = new RecordWatch({
      registry,
      clock,
      random,
      log,
      changed(service, records) {
        const subscribes = announcementsOf(records).some((signed) =>
          Object.values(signed).join().includes('"topic"')
        );
        if (!subscribes || told.has(service)) return;
        told.add(service);
        log.error("a service on the edge gets no events: set its MUON_EDGE_SECRET for muon os, too", {
          service,
        });
      },
    });
    return {
      joined: () => Promise.resolve("muon os has no MUON_EDGE_SECRET"),
      [Symbol.asyncDispose]: () => watch[Symbol.asyncDispose](),
    };
  },
};

class Pusher implements Pushes {
  readonly #context: ResourceContext;
  readonly #broker: Broker;
  readonly #directory: EdgeDirectory;
  readonly #siteContext: SiteContext;
  readonly #watch: RecordWatch;
  readonly #closing = new AbortController();
  readonly #running: Promise<void>;
  readonly #joined = new Map<string, Joined>();
  readonly #leaving = new Set<Promise<void>>();
  /** Why subscriptions could not be joined, as the log has it. */
  readonly #refused = new Map<string, string>();
  #sites = new Map<string, EdgeSite>();
  #changed = new AbortController();
  #remembering: Promise<void> | undefined;

  constructor(context: ResourceContext, key: EdgeKey) {
    const { registry, log, system: { clock, random, platform } } = this.#context = context;
    const { broker, tls } = partsOf(context);
    const directory = this.#directory = new EdgeDirectory(context, key);
    this.#broker = broker!;
    this.#siteContext = { fetch: fetchOf(platform, tls), key, clock, log, signal: this.#closing.signal };
    this.#watch = new RecordWatch({
      registry,
      clock,
      random,
      log,
      changed: (service, records) => void (directory.changed(service, records) && this.#changed.abort()),
    });
    this.#running = this.#run();
  }

  async joined(
    service: string,
    subscriptions: readonly string[],
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const { clock } = this.#context.system;
    const names = subscriptions.map((one) => `${service} ${one}`);
    for (const until = clock.now() + JOIN.within;; await sleep(clock, JOIN.every, { signal })) {
      const missing = names.find((name) => !this.#joined.has(name));
      if (missing === undefined) return undefined;
      if (clock.now() < until) continue;
      return this.#refused.get(missing) ??
        "muon os has no record of it that is signed with its own MUON_EDGE_SECRET";
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    this.#changed.abort();
    await this.#watch[Symbol.asyncDispose]();
    await this.#running;
    for (const joined of this.#joined.values()) this.#leave(joined);
    await Promise.all(this.#leaving);
  }

  async #run(): Promise<void> {
    const { log, system: { clock } } = this.#context;
    while (!this.#closing.signal.aborted) {
      const { signal } = this.#changed = new AbortController();
      await this.#reconcile().catch((error) =>
        log.error("cannot follow the subscriptions of the edge", { error })
      );
      // A slow store must not keep events back.
      if (!this.#closing.signal.aborted) {
        this.#remembering ??= this.#directory.remember().finally(() => this.#remembering = undefined);
      }
      await sleep(clock, LOOK, { signal, background: true }).catch(() => {});
    }
  }

  async #reconcile(): Promise<void> {
    // Such a broker delivers to the port, which opens after the resources.
    if (this.#broker.protocol !== undefined && this.#context.address() === undefined) return;
    const { entries, missing } = await this.#directory.look();
    const now = this.#context.system.clock.now();
    const [before, sites] = [this.#sites, this.#sites = new Map<string, EdgeSite>()];
    const siteOf = (place: Announcement): EdgeSite => {
      const name = `${place.secure} ${place.address}`;
      sites.set(name, sites.get(name) ?? before.get(name) ?? new EdgeSite(place, this.#siteContext));
      return sites.get(name)!;
    };
    const wanted = new Map<string, Wanted>();
    const announced = new Set<string>();
    for (const { announcement, listed } of entries) {
      const { service, subscriptions } = announcement;
      const site = siteOf(announcement);
      // A broker that keeps nothing would drop the events of a queue without members.
      const stays = this.#broker.can.durable ? now - listed < LINGER : listed > -Infinity;
      for (const one of subscriptions) {
        const name = `${service} ${subscriptionName(one)}`;
        announced.add(name);
        if (!stays) continue;
        if (!wanted.has(name)) wanted.set(name, { service, announced: one, sites: [] });
        wanted.get(name)!.sites.push(site);
      }
    }
    for (const site of new Set(missing.map(siteOf))) void site.wake();
    for (const [name, joined] of this.#joined) {
      if (wanted.has(name)) continue;
      this.#joined.delete(name);
      this.#leave(joined, { forGood: !announced.has(name) });
    }
    await Promise.all(Array.from(wanted, ([name, one]) => this.#join(name, one)));
  }

  async #join(name: string, wanted: Wanted): Promise<void> {
    const { service, announced: { topic } } = wanted;
    const options = optionsOf(wanted);
    const old = this.#joined.get(name);
    if (old !== undefined) old.wanted = wanted;
    if (old?.options === JSON.stringify(options)) return;
    try {
      const current = (): Wanted => (this.#joined.get(name) ?? { wanted: { ...wanted, sites: [] } }).wanted;
      const subscription = await this.#broker.subscribe(
        topic,
        (delivery) => this.#deliver(delivery, current),
        options,
      );
      const joined = { wanted, options: JSON.stringify(options), subscription };
      this.#joined.set(name, joined);
      this.#refused.delete(name);
      // The next look joins again.
      const ended = (): unknown => this.#joined.get(name) === joined && this.#joined.delete(name);
      Promise.resolve(subscription.closed).then(ended, ended);
      if (old !== undefined) this.#leave(old);
    } catch (error) {
      if (this.#refused.get(name) === messageOf(error)) return;
      this.#refused.set(name, messageOf(error));
      this.#context.log.error("cannot subscribe for a service on the edge", { service, topic, error });
    }
  }

  /** @param how `forGood`: the service has no such subscription any more. */
  #leave({ subscription, wanted }: Joined, { forGood = false } = {}): void {
    const { log, system: { clock } } = this.#context;
    const { topic, options: { queue } } = wanted.announced;
    const leaving = (async () => {
      using deadline = deadlineIn(clock, DRAIN);
      await subscription.drain(deadline.signal);
      await subscription[Symbol.asyncDispose]();
      if (!forGood || queue !== undefined) return;
      const own = optionsOf(wanted).queue!;
      const state = (await this.#broker.queues?.())?.find((one) => one.topic === topic && one.queue === own);
      if (state !== undefined && state.waiting > 0) {
        return log.warn("the queue of a removed subscription still has events", { topic, queue: own });
      }
      // It fails while another node of `muon os` is a member. The last one succeeds.
      await this.#broker.deleteQueue?.(topic, own);
    })().catch((error) => log.debug("a queue of the edge was not left in order", { topic, error }))
      .finally(() => this.#leaving.delete(leaving));
    this.#leaving.add(leaving);
  }

  /** While no address takes the event, this waits. The broker would count each failure as an attempt. */
  async #deliver(
    { topic, attempt, message, signal }: Delivery,
    current: () => Wanted,
  ): Promise<DeliveryResult> {
    const { id, key, header, body } = message;
    const encoded = { id, key, header, body: toBase64(body) };
    for (let pause = WAIT.first;; pause = Math.min(2 * pause, WAIT.longest)) {
      const { service, announced, sites } = current();
      const event = {
        service,
        subscription: subscriptionName(announced),
        topic,
        attempt,
        canPostpone: brokerOf(this.#broker, topic).can.postpone,
        message: encoded,
      };
      for (const site of sites) {
        const response = await site.push(event, {
          timeout: announced.timeout,
          signal,
          sending: () => void HELD_BACK.delete(message),
        });
        if (response !== undefined && response.result !== "unknown") return resultOf(response);
      }
      HELD_BACK.add(message);
      await sleep(this.#context.system.clock, pause, { signal, background: true });
    }
  }
}

/** A subscription without a queue gets one, so that the nodes of `muon os` share it. */
function optionsOf({ service, announced: { member, options } }: Wanted): SubscribeOptions {
  return { ...options, queue: options.queue ?? `edge.${service}.${member}` };
}

function resultOf(response: PushResponse): DeliveryResult {
  if (response.result === "handled") return;
  if (response.result === "retry") return { retry: response.delay, counted: response.counted !== false };
  if (response.result === "dead_letter") return { deadLetter: response.reason };
  throw new Error(
    "reason" in response ? response.reason : `the edge has responded with "${response.result}"`,
  );
}
