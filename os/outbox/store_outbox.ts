/**
 * The outbox of a key-value store. Its relay starts when this process writes an event, or finds events that no process
 * is publishing.
 *
 * @module
 */

import type { Codecs } from "../../runtime/codec/codecs.ts";
import { createCodecs } from "../../runtime/codec/default_codecs.ts";
import { ANY_BROKER, NO_BROKER } from "../../runtime/base/model/event.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import type { Parent } from "../../runtime/server/server_call.ts";
import {
  type FindTimerOptions,
  type Outboxes,
  outboxes,
  type TimerEntry,
} from "../../runtime/events/outboxes.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { captureContext, type RunInContext } from "../../runtime/base/system/async_context.ts";
import { idlePollInterval, timeUntilPollTick } from "../../runtime/base/system/poll_tick.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { Closing } from "../../runtime/base/util/closing.ts";
import { Relay } from "./relay/relay.ts";
import {
  type CapturedEvent,
  captureEvent,
  encodeWaitingEvent,
  type EventToPublish,
  serviceNamesOf,
  type WaitingEvent,
  waitingTimerOf,
  withWriterHeader,
} from "./waiting_event.ts";
import { storeWeaknessOf } from "../store/abilities.ts";
import type { Kv, KvStep } from "../store/kv.ts";
import { ownBrokerOf } from "./internal/broker_aliases.ts";
import { isWithdrawal, mayHoldTimer, Withdrawals, withWithdrawal } from "./internal/broker_timers.ts";
import { KvOutbox } from "./kv_outbox.ts";
import { enqueueStepOf, type EventName } from "./outbox_entries.ts";
import { SingleEventOutbox } from "./internal/single_event_outbox.ts";

/** How often a process without a relay checks for events that a dead process has left behind, in ms. */
const ORPHAN_POLL_INTERVAL = 2_000;

/** The delay beyond which a timer may wait for others, so that the relay indexes them together, in ms. */
const DISTANT_TIMER_DELAY = 60_000;

/** How long an event of a process without a broker waits for a process that has one, in ms. */
const WAIT_FOR_ANY_BROKER = 7 * 86_400_000;

/** Writes and publishes the events of a store. */
export class StoreOutbox implements AsyncDisposable {
  /**
   * Whether this process only writes events, and leaves it to other processes to publish them to whichever broker they
   * use.
   */
  leavesEvents = false;
  readonly #context: ResourceContext;
  readonly #url: string;
  readonly #kvOutbox: KvOutbox;
  readonly #outboxes: Outboxes;
  readonly #withdrawals: Withdrawals;
  readonly #closing = new Closing();
  /**
   * Runs a function in the async context in which the outbox was created. It starts background work that outlives the
   * call that first needs it.
   */
  readonly #runInOutboxContext: RunInContext;
  #codecs: Codecs | undefined;
  #relay: Relay | undefined;
  #registration: Disposable | undefined;
  #hasTransactions = true;
  /** Whether another process serves this store, and also publishes the store's events. */
  #isPublishedByServer = false;
  /**
   * The store, if each request publishes only the events that it wrote itself (see {@link SingleEventOutbox}). Otherwise
   * `undefined`.
   */
  #directPublishStore: Kv | undefined;
  /** The running publications of events that requests publish themselves. */
  readonly #directPublications = new Set<Promise<void>>();
  /**
   * Each event that is not committed yet and its writer, by the value of its step. An event counts in the metrics only when
   * it is committed, because a write may take several attempts.
   */
  readonly #uncommittedEvents = new WeakMap<Uint8Array, [event: WaitingEvent, writer: string | undefined]>();

  /** @param store The store. Its `url` must not contain a password. */
  constructor(context: ResourceContext, store: { readonly url: string; open(): Promise<Kv> }) {
    this.#context = context;
    this.#url = store.url;
    this.#kvOutbox = new KvOutbox(() => store.open(), context.system.clock, {
      services: serviceNamesOf(context),
      broker: ownBrokerOf(context),
      log: context.log,
    });
    this.#outboxes = context.use(outboxes);
    this.#withdrawals = new Withdrawals(context);
    this.#runInOutboxContext = captureContext(context.system.platform);
  }

  /** Sets up the outbox for the abilities of the store. Call this when the store has been opened. */
  opened(kv: Kv): void {
    this.#hasTransactions = kv.can.steps > 1;
    if (!kv.can.durable || !this.#hasTransactions || storeWeaknessOf(kv.can) !== undefined) return;
    this.#registerOutbox();
    // On the edge, leave publishing to the process that serves the store. A relay here would also take events of other
    // writers, which its account may not be allowed to publish.
    this.#isPublishedByServer = kv.name === "muon" &&
      processOf(this.#context).os?.sharesBroker === true;
    const isUnordered = processOf(this.#context).broker?.can?.ordered === false;
    if (kv.can.relays && isUnordered && this.#context.isolate !== undefined) this.#directPublishStore = kv;
    if (this.leavesEvents || kv.can.relays || this.#isPublishedByServer || this.#hasNoBroker()) return;
    void this.#watchForOrphans(kv);
  }

  /** Captures an event that the caller has passed to a write, so that the caller's later changes do not affect it. */
  captureEvent(event: EventToPublish): CapturedEvent {
    return captureEvent(event, {
      codecs: this.#codecs ??= createCodecs([], LIMITS),
      context: this.#context,
    });
  }

  /**
   * Returns the step that adds an event to a commit. Call {@link StoreOutbox.committed} after that commit has
   * succeeded.
   */
  step(event: CapturedEvent, parent: Parent | undefined): KvStep {
    const waitingEvent = encodeWaitingEvent(event, { context: this.#context, parent });
    const isNamedTimer = waitingEvent.at !== undefined && waitingEvent.id === event.options.id;
    if (isNamedTimer) {
      this.#outboxes.claimTimers(waitingEvent.topic, { identity: this.#url, name: `the store ${this.#url}` });
    }
    const withdraws = isNamedTimer && mayHoldTimer(processOf(this.#context).broker, waitingEvent.topic);
    const storedEvent = withdraws ? withWithdrawal(waitingEvent) : waitingEvent;
    const step = this.#kvStepFor(storedEvent, parent);
    this.#uncommittedEvents.set(step.value!, [storedEvent, parent?.invocation?.service]);
    return step;
  }

  #hasNoBroker(): boolean {
    return processOf(this.#context).broker?.name === NO_BROKER;
  }

  #kvStepFor(waitingEvent: WaitingEvent, parent: Parent | undefined): KvStep {
    // Without a broker, the only events are muon's own, such as that of a logout. Another service may have a broker
    // and subscribe to them. They expire, because there may be no such service.
    if (waitingEvent.broker === NO_BROKER) {
      return { ...enqueueStepOf({ ...waitingEvent, broker: undefined }), ttl: WAIT_FOR_ANY_BROKER };
    }
    if (this.#isPublishedByServer || this.#directPublishStore !== undefined) {
      return enqueueStepOf(waitingEvent);
    }
    // Even a process that normally leaves its events to services must publish them itself if the store has no
    // transactions. Services write no events to such a store, and so never check it for events.
    if (!this.leavesEvents || !this.#hasTransactions) this.#startRelay();
    else if (waitingEvent.at === undefined) return enqueueStepOf({ ...waitingEvent, broker: undefined });
    return enqueueStepOf(withWriterHeader(waitingEvent, { context: this.#context, parent }));
  }

  /**
   * Starts to publish the event of a step that was just committed. `revision` is the revision of that commit. For a timer,
   * it returns a promise that the write should await, and that never rejects: the brief attempt to delete the broker's timer.
   *
   * @param timeLeft The time until the deadline of the write's call, in ms.
   */
  committed(step: KvStep, revision: number, timeLeft = Infinity): Promise<void> | undefined {
    const [event, writer] = this.#uncommittedEvents.get(step.value!)!;
    processOf(this.#context).publisher?.countOutbox(event.topic, "written", writer);
    const entry = { position: step.key, order: revision, event };
    // Leave the call time for its response.
    const pendingWithdrawal = isWithdrawal(event)
      ? this.#withdrawals.tryAfterWrite(entry, this.#kvOutbox, timeLeft / 2)
      : undefined;
    this.#wakeRelay(step, revision, event.at);
    return pendingWithdrawal;
  }

  #wakeRelay({ key, value }: KvStep, revision: number, dueAt = -Infinity): void {
    this.#kvOutbox.recordWrite();
    const context = this.#context;
    if (this.#directPublishStore === undefined) {
      const isDistant = dueAt - context.system.clock.wall() > DISTANT_TIMER_DELAY;
      return isDistant ? this.#runInOutboxContext(() => this.#relay?.wakeSoon()) : this.#relay?.wake();
    }
    const singleEventOutbox = new SingleEventOutbox(
      this.#directPublishStore,
      { key, value: value!, revision },
      context.system.clock,
    );
    // Close the relay immediately: a closing relay tries each remaining event once.
    const pendingPublish: Promise<void> = this.#runInOutboxContext(() =>
      new Relay(singleEventOutbox, {
        codecs: this.#codecs ??= createCodecs([], LIMITS),
        context,
        withdrawals: this.#withdrawals,
      })
    )
      [Symbol.asyncDispose]().finally(() => this.#directPublications.delete(pendingPublish));
    this.#directPublications.add(pendingPublish);
  }

  /** Returns the entries of a timer that is not due yet. */
  async findTimer(name: EventName, options?: FindTimerOptions): Promise<readonly Required<TimerEntry>[]> {
    return (await this.#kvOutbox.findTimer(this.#context.brokerName(), name, options)).map((
      { remove, replace },
    ) => ({
      delete: async () => await remove() !== undefined,
      replace: async (timer) => {
        const step = this.#kvStepFor(waitingTimerOf(timer, this.#context), undefined);
        const revision = await replace(step);
        if (revision !== undefined) this.#wakeRelay(step, revision, timer.at);
        return revision !== undefined;
      },
    }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closing.abort();
    this.#registration?.[Symbol.dispose]();
    await Promise.all(this.#directPublications);
    await this.#relay?.[Symbol.asyncDispose]();
    await this.#kvOutbox[Symbol.asyncDispose]();
  }

  /** Polls for events that a process left unpublished when it died, and starts the relay if there are any. */
  async #watchForOrphans(kv: Kv): Promise<void> {
    const { log, brokerName, system: { clock } } = this.#context;
    const { signal } = this.#closing;
    await this.#kvOutbox.takeBack(brokerName()).catch((error) =>
      log.debug("the outbox cannot be read", { store: this.#url, error })
    );
    while (!signal.aborted && this.#relay === undefined) {
      try {
        if (await this.#kvOutbox.needsRelay(brokerName()) && !signal.aborted) this.#startRelay();
      } catch (error) {
        log.debug("the outbox cannot be read", { store: this.#url, error });
      }
      // One check is enough if another process serves this store, because that process keeps checking.
      if (kv.name === "muon") return;
      const pollDelay = timeUntilPollTick(clock, idlePollInterval(clock, ORPHAN_POLL_INTERVAL));
      await sleep(clock, pollDelay, { signal, background: true, routine: true }).catch(() => {});
    }
  }

  #startRelay(): void {
    const codecs = this.#codecs ??= createCodecs([], LIMITS);
    this.#relay ??= this.#runInOutboxContext(() =>
      new Relay(this.#kvOutbox, { codecs, context: this.#context, withdrawals: this.#withdrawals })
    );
    this.#registerOutbox();
  }

  #registerOutbox(): void {
    if (this.#closing.aborted) return;
    this.#registration ??= this.#runInOutboxContext(() =>
      this.#outboxes.add({
        name: "kv",
        store: this.#url,
        stalled: () => this.#relay?.stalled,
        backlog: async () => {
          const backlog = await this.#kvOutbox.backlog();
          // Without a broker, it is no fault that muon's own events wait.
          const lanes = backlog.lanes.filter(({ broker }) => broker !== ANY_BROKER || !this.#hasNoBroker());
          return { ...backlog, lanes };
        },
        findScheduled: (query) => this.#kvOutbox.findScheduled(query),
        deliverNow: (topic, id) => this.#kvOutbox.deliverNow(topic, id).finally(() => this.#relay?.wake()),
        reassign: (from, to) => this.#kvOutbox.reassign(from, to).finally(() => this.#relay?.wake()),
      })
    );
  }
}
