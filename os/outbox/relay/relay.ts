/**
 * Publishes the events that an outbox holds.
 *
 * @module
 */

import { routesOf } from "../../../runtime/broker/routes.ts";
import type { Codecs } from "../../../runtime/codec/codecs.ts";
import { partsOf } from "../../../runtime/mesh/own_parts.ts";
import { savesStatements, SLOW_BEAT, untilBeat } from "../../../runtime/system/beat.ts";
import { sleepUntilPoll } from "../../../runtime/system/clock.ts";
import { BATCH, type OutboxEntry, type Relayed, type RelaySource } from "../outbox_store.ts";
import { BrokerPublishers } from "./broker_publishers.ts";
import { CleanUp } from "./clean_up.ts";
import { PAUSE } from "./failing_topics.ts";
import { Leases } from "./leases.ts";
import { PagePublisher, type RelayContext } from "./page_publisher.ts";
import { Stall } from "./stall.ts";

/** How often the outbox is read without a notification, in ms. */
const POLL = 1_000;
/** The same while the store is quiet. */
const QUIET_POLL = 2_000;
/** Delay while events are due that another process publishes, in ms. It doubles up to {@link POLL}. */
const BUSY = 20;
/**
 * How long the publication of a page should take, in ms, besides the time that a statement takes. Larger pages need fewer
 * statements, but a crash repeats the whole page.
 */
const PAGE_TIME = 50;
/** How long an event is taken to need before that is measured, in ms. */
const EVENT_TIME = 5;
/** By how much a page may be larger than the page before it. */
const PAGE_GROWTH = 4;
/** How long a relay goes on to further events when the outbox closes, in ms. */
const LAST_EVENTS = 2_000;

/** The result of reading the outbox once. */
type Round =
  | { readonly state: "more" }
  /** `busy`: events wait that this process cannot publish now. `next`: when the next one is due. */
  | { readonly state: "busy" | "idle"; readonly next: number; readonly isQuiet: boolean }
  | { readonly state: "failed"; readonly error: unknown };

/** Publishes the committed events for the broker of this process until it is disposed. */
export class Relay implements AsyncDisposable {
  readonly #store: RelaySource;
  readonly #context: RelayContext;
  readonly #leases: Leases;
  readonly #stall: Stall;
  readonly #publisher: PagePublisher;
  /** With external topics, these publish instead of `#publisher`, and only a failure of the store fails a round. */
  readonly #brokers: BrokerPublishers | undefined;
  readonly #cleanUp: CleanUp;
  readonly #ending = new AbortController();
  readonly #caughtUp = Promise.withResolvers<void>();
  readonly #running: Promise<void>;
  #wake: (() => void) | undefined;
  #woken = false;
  /** When a relay that closes must stop, on the steady clock. */
  #end = Infinity;
  /** How many events the last page has published, and how long each took in ms. */
  #lastPage = { events: 0, eventTime: EVENT_TIME };
  /** The last page of a store with a pool, until the next round has settled it. */
  #unsettled: Relayed | undefined;
  /** The page that was read while the last page was published, and its lanes. */
  #ahead: { readonly lanes: readonly string[]; readonly entries: readonly OutboxEntry[] } | undefined;

  constructor(store: RelaySource, { codecs, context }: { codecs: Codecs; context: RelayContext }) {
    const { clock } = context.system;
    this.#store = store;
    this.#context = context;
    this.#leases = new Leases(store, clock);
    this.#stall = new Stall(clock);
    const parts = { codecs, context, stall: this.#stall };
    const routes = routesOf(partsOf(context).broker);
    this.#publisher = new PagePublisher(parts);
    this.#brokers = routes && new BrokerPublishers(routes, parts, () => this.wake());
    this.#cleanUp = new CleanUp(store, { clock, log: context.log, signal: this.#ending.signal });
    store.watch(() => this.wake());
    this.#running = this.#run().finally(() => this.#release());
  }

  /** Why the relay has made no progress for a while; `undefined` if it makes progress, or has nothing to do. */
  get stalled(): string | undefined {
    return this.#stall.reason;
  }

  /** Resolves when the relay first finds nothing that it can publish, or fails. */
  get caughtUp(): Promise<void> {
    return this.#caughtUp.promise;
  }

  /** Reads the outbox now. */
  wake(): void {
    this.#woken = true;
    this.#wake?.();
  }

  /** Publishes what is left, and stops. After 2 seconds, it begins no further event. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#end = Math.min(this.#end, this.#context.system.clock.now() + LAST_EVENTS);
    this.#ending.abort();
    this.#brokers?.endPauses();
    this.wake();
    await this.#running;
    await this.#cleanUp.finished;
  }

  async #run(): Promise<void> {
    const { system: { clock }, log } = this.#context;
    const { signal } = this.#ending;
    const { failing } = this.#publisher;
    let retry: number = PAUSE.first;
    let busy = BUSY;
    while (clock.now() <= this.#end) {
      const closing = signal.aborted;
      this.#woken = false;
      const round = await this.#tryRound();
      if (round.state === "failed" && signal.aborted) {
        log.warn("the outbox closes after a failure; events that are left wait for the next process", {
          error: round.error,
        });
        return;
      }
      if (round.state !== "more" && this.#brokers?.isPublishing) {
        if (signal.aborted) await this.#brokers.anyEnded();
      } else if (round.state !== "more") {
        this.#caughtUp.resolve();
        // Another process may reach the broker, or have written an event just now.
        const releasing = this.#leases.hold([]);
        clock.track?.(releasing);
        await releasing;
        if (closing) return;
      }
      if (round.state === "failed") {
        if (retry === PAUSE.first) {
          log.warn("events wait in the outbox until they can be published", { error: round.error });
        }
        await this.#pause({ poll: Infinity, due: retry }, { unlessWoken: false });
        retry = Math.min(2 * retry, PAUSE.longest);
        failing.retry({ now: true });
        continue;
      }
      if (retry > PAUSE.first && !failing.brokerIsAway) {
        log.info("the events of the outbox are published again");
        retry = PAUSE.first;
      }
      if (round.state !== "more") {
        const untilNext = Math.ceil(round.next - clock.wall());
        const isBusy = round.state === "busy" || untilNext <= 0;
        const due = Math.min(
          isBusy ? busy : Infinity,
          untilNext > 0 ? untilNext : Infinity,
          this.#brokers?.longestSleep ?? Infinity,
        );
        const quietPoll = savesStatements(clock) ? untilBeat(clock, SLOW_BEAT) : QUIET_POLL;
        await this.#pause({ poll: round.isQuiet ? quietPoll : POLL, due }, { unlessWoken: true });
        busy = isBusy ? Math.min(POLL, 2 * busy) : BUSY;
      }
      failing.retry();
    }
    // Otherwise the next process repeats the page.
    await this.#settle().catch(() => {});
    log.info("the outbox has no more time to close; events that are left wait for the next process");
  }

  /** Waits for the brokers that are late, and releases the leases. */
  async #release(): Promise<void> {
    try {
      while (this.#brokers?.isPublishing) {
        await this.#brokers.anyEnded();
        await this.#brokers.update((relayed) => this.#store.settle(relayed));
      }
    } catch {
      // The next process repeats their events.
    }
    await this.#leases.hold([]);
  }

  async #tryRound(): Promise<Round> {
    const { clock } = this.#context.system;
    const began = clock.now();
    const reading = this.#round();
    clock.track?.(reading);
    try {
      const round = await reading;
      this.#stall.storeWorked();
      return round;
    } catch (error) {
      this.#stall.storeFailed(error, began);
      return { state: "failed", error };
    }
  }

  async #round(): Promise<Round> {
    const store = this.#store;
    const { brokerName } = this.#context;
    const { failing } = this.#publisher;
    const ahead = this.#ahead;
    this.#ahead = undefined;
    await store.prepare();
    this.#cleanUp.startIfDue();
    if (this.#brokers !== undefined) await this.#brokers.update((relayed) => store.settle(relayed));
    const settles = this.#unsettled !== undefined;
    const looking = store.look(brokerName());
    // In a busy pool, statements that are sent together wait only once.
    if (settles) await Promise.all([this.#settle(), looking.catch(() => {})]);
    const { lanes, next, hasMoreDue, isQuiet = false } = await looking;
    const isUninterrupted = String(ahead?.lanes) === String(lanes) &&
      lanes.every((lane) => this.#leases.holds(lane));
    const held = await this.#leases.hold(lanes);
    // Read after the leases were taken, so that nobody else publishes the same ones.
    const page = ahead !== undefined && isUninterrupted ? ahead.entries : await this.#read(held);
    const entries = this.#brokers?.publishable(page) ?? page;
    if (entries.length > 0) return await this.#publish(entries, held);
    failing.prune();
    // Without the leases, nothing was read, and the events of a broker that is away may still wait.
    if (held.length === lanes.length && page.length === 0) this.#brokers?.prune();
    if (lanes.length === 0) this.#stall.emptied();
    if (failing.brokerIsAway) return { state: "failed", error: this.#publisher.failure };
    if (hasMoreDue) return { state: "more" };
    // The look may have seen the page that was being settled.
    const isBusy = lanes.length > (settles ? held.length : 0);
    return { state: isBusy ? "busy" : "idle", next, isQuiet };
  }

  async #read(lanes: readonly string[], except?: readonly OutboxEntry[]): Promise<readonly OutboxEntry[]> {
    const brokers = this.#brokers;
    const page = {
      limit: this.#pageSize(),
      except,
      skippedBrokers: brokers?.skipped,
      holdsBack: brokers?.holdsBack,
    };
    const skip = this.#skip;
    const found = await Promise.all(
      lanes.map((lane) =>
        this.#store.oldest(lane, skip, {
          ...page,
          findOverdue: brokers && ((waiting) => brokers.findOverdue(lane, waiting)),
        })
      ),
    );
    return inOrder(found.flat(), page.limit);
  }

  get #skip(): ReadonlySet<string> {
    return (this.#brokers ?? this.#publisher.failing).skip;
  }

  async #publish(entries: readonly OutboxEntry[], lanes: readonly string[]): Promise<Round> {
    const store = this.#store;
    const { clock, platform } = this.#context.system;
    const began = clock.now();
    // After a freeze, another process has published the rest.
    const mayGoOn = (): boolean =>
      clock.now() <= this.#end && lanes.every((lane) => this.#leases.holds(lane));
    // During a backlog, the server reads the next page meanwhile. After a failure, the next round reads it.
    const readsAhead = store.wait !== undefined && entries.length >= BATCH && this.#skip.size === 0 &&
      this.#brokers?.areReady !== false;
    const reading = readsAhead ? this.#read(lanes, entries).catch((): never[] => []) : undefined;
    const { relayed, mustWait } = await (this.#brokers ?? this.#publisher).publish(entries, mayGoOn);
    const events = relayed.published.length;
    this.#lastPage = { events, eventTime: Math.max(clock.now() - began, 1) / Math.max(events, 1) };
    const next = await reading;
    if (next?.length && relayed.published.length === entries.length) this.#ahead = { lanes, entries: next };
    if (store.wait === undefined) await store.settle(relayed);
    else this.#unsettled = relayed;
    if (mustWait) {
      await this.#settle();
      return { state: "failed", error: this.#publisher.failure };
    }
    // Store and broker may both work without I/O.
    if (entries.length >= BATCH || entries.at(-1)!.endsPage) {
      await new Promise<void>((resolve) => platform.endOfTurn(resolve));
    }
    return { state: "more" };
  }

  /** After a failure, the next round tries again, so that the page is not published again and again. */
  async #settle(): Promise<void> {
    if (this.#unsettled !== undefined) await this.#store.settle(this.#unsettled);
    this.#unsettled = undefined;
  }

  /** Returns how many events to read. In a busy pool, the pages are large from the start, as each costs a long wait. */
  #pageSize(): number {
    const { wait = 0, largestPage = BATCH } = this.#store;
    const { events, eventTime } = this.#lastPage;
    const grown = Math.max(PAGE_GROWTH * events, wait / EVENT_TIME);
    const size = Math.min((PAGE_TIME + wait) / eventTime, grown, largestPage);
    // Whole batches, so that a store has few different statements to prepare.
    return BATCH * 2 ** Math.max(0, Math.floor(Math.log2(size / BATCH)));
  }

  /** Waits, but not once the outbox closes. */
  async #pause(
    times: { readonly poll: number; readonly due: number },
    { unlessWoken }: { readonly unlessWoken: boolean },
  ): Promise<void> {
    const over = new AbortController();
    const { signal } = this.#ending;
    if (signal.aborted || (unlessWoken && this.#woken)) return;
    if (unlessWoken) this.#wake = () => over.abort();
    await sleepUntilPoll(this.#context.system.clock, times, {
      signal: AbortSignal.any([over.signal, signal]),
      background: true,
    }).catch(() => {});
    this.#wake = undefined;
  }
}

/** Merges the pages of several lanes, as far as no entry can overtake an entry that was not read, or that waits. */
function inOrder(entries: readonly OutboxEntry[], size: number): OutboxEntry[] {
  const sorted = entries.toSorted((a, b) => a.order - b.order).slice(0, size);
  const end = sorted.findIndex(({ waits }, at) => waits || sorted[at - 1]?.endsPage);
  return end < 0 ? sorted : sorted.slice(0, end);
}
