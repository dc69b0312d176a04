/**
 * The outbox of a store. Its relay starts when this process writes an event, or finds events that nobody publishes.
 *
 * @module
 */

import { onDroppedKey } from "../../runtime/codec/dropped_keys.ts";
import type { Codecs } from "../../runtime/codec/codecs.ts";
import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import type { ResourceContext } from "../../runtime/model/resource.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import { type Outboxes, outboxes } from "../../runtime/events/outboxes.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import { captureContext, type RunInContext } from "../../runtime/system/async_context.ts";
import { idlePeriod, untilBeat } from "../../runtime/system/beat.ts";
import { sleep } from "../../runtime/system/clock.ts";
import { Closing } from "../../runtime/util/closing.ts";
import { Relay } from "./relay/relay.ts";
import {
  encodeWaiting,
  type EventToPublish,
  servicesOf,
  takeEvent,
  type TakenEvent,
  type WaitingEvent,
  withWriter,
} from "./waiting_event.ts";
import { weaknessOf } from "../store/abilities.ts";
import type { Kv, KvStep } from "../store/kv.ts";
import { ownBrokerOf } from "./broker_aliases.ts";
import { KvOutbox } from "./kv_outbox.ts";
import { type EventName, stepOf } from "./outbox_entries.ts";
import { WrittenEvent } from "./written_event.ts";

/** How often a process that does not publish looks for the events of one that died, in ms. */
const ORPHANS = 2_000;

/** Writes and publishes the events of a store. */
export class StoreOutbox implements AsyncDisposable {
  /** Whether other processes publish the events, to whichever broker they have. */
  leavesEvents = false;
  readonly #context: ResourceContext;
  readonly #url: string;
  readonly #events: KvOutbox;
  readonly #outboxes: Outboxes;
  readonly #closing = new Closing();
  /** Starts what outlives the call that first needs it. */
  readonly #run: RunInContext;
  #codecs: Codecs | undefined;
  #relay: Relay | undefined;
  #listed: Disposable | undefined;
  #hasTransactions = true;
  /** Whether the process that serves the store publishes its events. */
  #isServed = false;
  /** The store, if each request publishes only its own events: see {@link WrittenEvent}. */
  #direct: Kv | undefined;
  /** The publications of those events that have not ended. */
  readonly #publishing = new Set<Promise<void>>();
  /** By the value of each step. An event counts only with its commit, because a write may take several attempts. */
  readonly #uncounted = new WeakMap<Uint8Array, [topic: string, writer: string | undefined]>();

  /** @param store `url`: without its password. */
  constructor(context: ResourceContext, store: { readonly url: string; open(): Promise<Kv> }) {
    this.#context = context;
    this.#url = store.url;
    this.#events = new KvOutbox(() => store.open(), context.system.clock, {
      services: servicesOf(context),
      broker: ownBrokerOf(context),
      log: context.log,
    });
    this.#outboxes = context.use(outboxes);
    this.#run = captureContext(context.system.platform);
  }

  /** Call it when the store is open. */
  opened(kv: Kv): void {
    this.#hasTransactions = kv.can.steps > 1;
    if (!kv.can.durable || !this.#hasTransactions || weaknessOf(kv.can) !== undefined) return;
    this.#list();
    // The edge would also take the events of others, for which its account may lack the rules.
    this.#isServed = kv.name === "muon" && partsOf(this.#context).os?.sharesBroker === true;
    const isUnordered = partsOf(this.#context).broker?.can?.ordered === false;
    if (kv.can.relays && isUnordered && this.#context.isolate !== undefined) this.#direct = kv;
    if (!this.leavesEvents && !kv.can.relays && !this.#isServed) void this.#adopt(kv);
  }

  /** Takes an event over from the caller of a write. */
  take(event: EventToPublish, parent?: Parent): TakenEvent {
    return takeEvent(event, {
      codecs: this.#codecs ??= createCodecs([], LIMITS),
      report: onDroppedKey(parent, this.#context.log),
      context: this.#context,
    });
  }

  /** Returns the step that adds an event to a commit. Call {@link StoreOutbox.committed} after it. */
  step(event: EventToPublish | TakenEvent, parent: Parent | undefined): KvStep {
    const waiting = encodeWaiting("passed" in event ? event : this.take(event, parent), {
      context: this.#context,
      parent,
    });
    const step = this.#stepFor(waiting, parent);
    this.#uncounted.set(step.value!, [waiting.topic, parent?.invocation?.service]);
    return step;
  }

  #stepFor(waiting: WaitingEvent, parent: Parent | undefined): KvStep {
    if (this.#isServed || this.#direct !== undefined) return stepOf(waiting);
    // In a store without transactions, services have no events, and do not look for any.
    if (!this.leavesEvents || !this.#hasTransactions) this.#publish();
    else if (waiting.at === undefined) return stepOf({ ...waiting, broker: undefined });
    return stepOf(withWriter(waiting, { context: this.#context, parent }));
  }

  /** Publishes the event of a step now. `revision`: that of its commit. */
  committed({ key, value }: KvStep, revision: number): void {
    partsOf(this.#context).countWritten?.(...this.#uncounted.get(value!)!);
    this.#events.written();
    if (this.#direct === undefined) return this.#relay?.wake();
    const context = this.#context;
    const written = new WrittenEvent(this.#direct, { key, value: value!, revision }, context.system.clock);
    // A relay that closes tries each event once.
    const publishing: Promise<void> = this.#run(() => new Relay(written, { codecs: this.#codecs!, context }))
      [Symbol.asyncDispose]().finally(() => this.#publishing.delete(publishing));
    this.#publishing.add(publishing);
  }

  /** Deletes an event that is not due yet. Returns whether there was one. */
  cancel(name: EventName): Promise<boolean> {
    return this.#events.cancel(this.#context.brokerName(), name);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    this.#listed?.[Symbol.dispose]();
    await Promise.all(this.#publishing);
    await this.#relay?.[Symbol.asyncDispose]();
    await this.#events[Symbol.asyncDispose]();
  }

  /** A process may die before it has published its events. */
  async #adopt(kv: Kv): Promise<void> {
    const { log, brokerName, system: { clock } } = this.#context;
    const { signal } = this.#closing;
    await this.#events.takeBack(brokerName()).catch((error) =>
      log.debug("the outbox cannot be read", { store: this.#url, error })
    );
    while (!signal.aborted && this.#relay === undefined) {
      try {
        if (await this.#events.needsRelay(brokerName()) && !signal.aborted) this.#publish();
      } catch (error) {
        log.debug("the outbox cannot be read", { store: this.#url, error });
      }
      // The process that serves the store keeps looking.
      if (kv.name === "muon") return;
      const pause = untilBeat(clock, idlePeriod(clock, ORPHANS));
      await sleep(clock, pause, { signal, background: true, routine: true }).catch(() => {});
    }
  }

  #publish(): void {
    const codecs = this.#codecs ??= createCodecs([], LIMITS);
    this.#relay ??= this.#run(() => new Relay(this.#events, { codecs, context: this.#context }));
    this.#list();
  }

  #list(): void {
    if (this.#closing.aborted) return;
    this.#listed ??= this.#run(() =>
      this.#outboxes.add({
        name: "kv",
        store: this.#url,
        stalled: () => this.#relay?.stalled,
        backlog: () => this.#events.backlog(),
        findScheduled: (query) => this.#events.findScheduled(query),
        deliverNow: (topic, id) => this.#events.deliverNow(topic, id).finally(() => this.#relay?.wake()),
        reassign: (from, to) => this.#events.reassign(from, to).finally(() => this.#relay?.wake()),
      })
    );
  }
}
