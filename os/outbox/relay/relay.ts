/**
 * Publishes the events that an outbox holds.
 *
 * @module
 */

import type { Codecs } from "../../../runtime/codec/codecs.ts";
import { processOf } from "../../../runtime/mesh/process.ts";
import { SLOW_POLL_INTERVAL, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { sleepUntilPoll, type Timer, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { isWithdrawal, Withdrawals } from "../internal/broker_timers.ts";
import { type BatchOutcome, OUTBOX_BATCH_SIZE, type OutboxEntry, type RelaySource } from "../outbox_store.ts";
import { BrokerPublishers } from "./broker_publishers.ts";
import { OutboxCleanUp } from "./clean_up.ts";
import { RELAY_RETRY_PAUSE } from "./failing_topics.ts";
import { LaneLeases } from "./leases.ts";
import { PagePublisher, type RelayContext } from "./page_publisher.ts";
import { StallDetector } from "./stall.ts";
import { WithdrawalBatches } from "./withdrawal_batches.ts";

/** How often the outbox is polled when no notification arrives, in ms. */
const POLL_INTERVAL = 1_000;
/** How often the outbox is polled while the store reports that it is quiet, in ms. */
const QUIET_POLL_INTERVAL = 2_000;
/**
 * The first delay between polls while another process is publishing the due events, in ms. It doubles up to
 * {@link POLL_INTERVAL}.
 */
const BUSY_DELAY = { first: 20, longest: POLL_INTERVAL };
/**
 * The target duration for publishing one page, in ms, in addition to the time that a statement takes. Larger pages need
 * fewer statements, but after a crash the whole page is published again.
 */
const TARGET_PAGE_TIME = 50;
/** The assumed time to publish one event, in ms, until the real time has been measured. */
const ASSUMED_EVENT_TIME = 5;
/** The largest factor by which a page may be larger than the previous page. */
const MAX_PAGE_GROWTH = 4;
/** How long a relay keeps starting further events after the outbox has begun to close, in ms. */
const CLOSE_GRACE_PERIOD = 2_000;

/** The delay of {@link Relay.wakeSoon}, in ms. */
const LAZY_WAKE_DELAY = 250;
/** How long a round waits for its withdrawals, in ms. They go on afterwards, but that costs the relay further rounds. */
const WITHDRAWAL_PATIENCE = 50;

/** What a relay needs beside its outbox. */
export interface RelayOptions {
  /** The codecs that decode the stored events. */
  readonly codecs: Codecs;
  /** The outbox's context. */
  readonly context: RelayContext;
  /** Knows the withdrawals that writes have tried. @default {they try none} */
  readonly withdrawals?: Withdrawals;
}

/** The result of one round of the relay, in which it polls the outbox and publishes at most one page. */
type RoundResult =
  | { readonly state: "more" }
  /**
   * `busy` means that events are waiting which this process cannot publish now. `next` is the time at which the next
   * delayed event is due.
   */
  | { readonly state: "busy" | "idle"; readonly next: number; readonly isQuiet: boolean }
  | { readonly state: "failed"; readonly error: unknown };

/** Publishes the committed events for the broker of this process until it is disposed. */
export class Relay implements AsyncDisposable {
  readonly #store: RelaySource;
  readonly #context: RelayContext;
  readonly #leases: LaneLeases;
  readonly #stallDetector: StallDetector;
  readonly #publisher: PagePublisher;
  /**
   * The publishers for each broker, if the process has external topics. They are used instead of `#publisher`, and a
   * round then fails only if the store fails.
   */
  readonly #brokerPublishers: BrokerPublishers | undefined;
  readonly #withdrawalBatches: WithdrawalBatches;
  readonly #cleanUp: OutboxCleanUp;
  readonly #closeController = new AbortController();
  readonly #caughtUpResolvers = Promise.withResolvers<void>();
  readonly #runningLoop: Promise<void>;
  #interruptSleep: (() => void) | undefined;
  #wakeTimer: Timer | undefined;
  #wasWoken = false;
  /** When a closing relay must stop, on the monotonic clock. */
  #closeDeadline = Infinity;
  /** How many events of the last page were published, and the average time for each event, in ms. */
  #lastPageStats = { events: 0, eventTime: ASSUMED_EVENT_TIME };
  /**
   * The outcome of the last page, until the next round has written it to the store. This is used only for a store with
   * a connection pool.
   */
  #unsettledOutcome: BatchOutcome | undefined;
  /** The page that was read ahead while the last page was being published, and the lanes that it came from. */
  #prefetchedPage:
    | { readonly lanes: readonly string[]; readonly entries: readonly OutboxEntry[] }
    | undefined;

  constructor(store: RelaySource, { codecs, context, withdrawals = new Withdrawals(context) }: RelayOptions) {
    const { clock } = context.system;
    this.#store = store;
    this.#context = context;
    this.#leases = new LaneLeases(store, clock);
    this.#stallDetector = new StallDetector(clock);
    const dependencies = { codecs, context, store, leases: this.#leases, stall: this.#stallDetector };
    const routes = processOf(context).broker?.externalRoutes;
    this.#publisher = new PagePublisher(dependencies);
    this.#brokerPublishers = routes && new BrokerPublishers(routes, dependencies, () => this.wake());
    this.#withdrawalBatches = new WithdrawalBatches({ ...dependencies, withdrawals });
    this.#cleanUp = new OutboxCleanUp(store, {
      clock,
      log: context.log,
      signal: this.#closeController.signal,
    });
    store.watch(() => this.wake());
    this.#runningLoop = this.#run().finally(() => this.#releaseLeases());
  }

  /**
   * The reason why the relay has made no progress for a while; `undefined` if the relay makes progress, or has nothing
   * to do.
   */
  get stalled(): string | undefined {
    return this.#stallDetector.reason;
  }

  /** Resolves when the relay first finds nothing that it can publish, or fails. */
  get caughtUp(): Promise<void> {
    return this.#caughtUpResolvers.promise;
  }

  /** Makes the relay poll the outbox now. */
  wake(): void {
    this.#wasWoken = true;
    this.#interruptSleep?.();
  }

  /** Makes the relay poll the outbox soon, once for all calls until then. */
  wakeSoon(): void {
    this.#wakeTimer ??= this.#context.system.clock.after(LAZY_WAKE_DELAY, () => {
      this.#wakeTimer = undefined;
      this.wake();
    });
  }

  /** Publishes the remaining events, and stops. After 2 seconds, no further event is started. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closeDeadline = Math.min(
      this.#closeDeadline,
      this.#context.system.clock.now() + CLOSE_GRACE_PERIOD,
    );
    this.#closeController.abort();
    this.#wakeTimer?.cancel();
    this.#brokerPublishers?.endPauses();
    this.wake();
    await this.#runningLoop;
    await this.#withdrawalBatches.running;
    await this.#cleanUp.finished;
  }

  async #run(): Promise<void> {
    const { system: { clock }, log } = this.#context;
    const { signal } = this.#closeController;
    const { failingTopics } = this.#publisher;
    let failureCount = 0;
    let busyCount = 1;
    while (clock.now() <= this.#closeDeadline) {
      const wasClosing = signal.aborted;
      this.#wasWoken = false;
      const roundResult = await this.#tryRound();
      if (roundResult.state === "failed" && signal.aborted) {
        log.warn("the outbox closes after a failure; events that are left wait for the next process", {
          error: roundResult.error,
        });
        return;
      }
      if (roundResult.state !== "more" && this.#brokerPublishers?.isPublishing) {
        if (signal.aborted) await this.#brokerPublishers.anyEnded();
      } else if (roundResult.state !== "more") {
        const pendingWithdrawals = this.#withdrawalBatches.running;
        if (pendingWithdrawals === undefined) this.#caughtUpResolvers.resolve();
        // Release the leases. Another process may be able to reach the broker, or may just have written an event.
        const pendingRelease = this.#leases.hold([]);
        clock.track?.(pendingRelease);
        await pendingRelease;
        if (wasClosing && pendingWithdrawals === undefined) return;
        if (signal.aborted) await pendingWithdrawals;
      }
      if (roundResult.state === "failed") {
        if (failureCount === 0) {
          log.warn("events wait in the outbox until they can be published", { error: roundResult.error });
        }
        const retryDelay = backoff(RELAY_RETRY_PAUSE, ++failureCount);
        await this.#sleepUntilNextPoll({ poll: Infinity, due: retryDelay }, { unlessWoken: false });
        failingTopics.retry({ now: true });
        continue;
      }
      if (failureCount > 0 && !failingTopics.isBrokerUnreachable) {
        log.info("the events of the outbox are published again");
        failureCount = 0;
      }
      if (roundResult.state !== "more") {
        const timeUntilNextDue = Math.ceil(roundResult.next - clock.wall());
        const isBusy = roundResult.state === "busy" || timeUntilNextDue <= 0;
        const timeUntilDue = Math.min(
          isBusy ? backoff(BUSY_DELAY, busyCount) : Infinity,
          timeUntilNextDue > 0 ? timeUntilNextDue : Infinity,
          this.#brokerPublishers?.longestSleep ?? Infinity,
        );
        const quietPollDelay = clock.savesStatements
          ? timeUntilPollTick(clock, SLOW_POLL_INTERVAL)
          : QUIET_POLL_INTERVAL;
        await this.#sleepUntilNextPoll(
          { poll: roundResult.isQuiet ? quietPollDelay : POLL_INTERVAL, due: timeUntilDue },
          { unlessWoken: true },
        );
        busyCount = isBusy ? busyCount + 1 : 1;
      }
      failingTopics.retry();
    }
    // Settle the last page, or the next process would publish it again.
    await this.#settleLastPage().catch(() => {});
    log.info("the outbox has no more time to close; events that are left wait for the next process");
  }

  /** Waits for slow brokers to finish publishing, and then releases the leases. */
  async #releaseLeases(): Promise<void> {
    try {
      while (this.#brokerPublishers?.isPublishing) {
        await this.#brokerPublishers.anyEnded();
        await this.#brokerPublishers.update((outcome) => this.#store.settle(outcome));
      }
    } catch {
      // Ignore the failure: the next process publishes the unsettled events again.
    }
    await this.#leases.hold([]);
  }

  async #tryRound(): Promise<RoundResult> {
    const { clock } = this.#context.system;
    const startedAt = clock.now();
    const pendingRound = this.#runRound();
    clock.track?.(pendingRound);
    try {
      const roundResult = await pendingRound;
      this.#stallDetector.recordStoreSuccess();
      return roundResult;
    } catch (error) {
      this.#stallDetector.recordStoreFailure(error, startedAt);
      return { state: "failed", error };
    }
  }

  async #runRound(): Promise<RoundResult> {
    const store = this.#store;
    const { brokerName, system: { clock } } = this.#context;
    const { failingTopics } = this.#publisher;
    const prefetchedPage = this.#prefetchedPage;
    this.#prefetchedPage = undefined;
    await store.prepare();
    this.#cleanUp.startIfDue();
    if (this.#brokerPublishers !== undefined) {
      await this.#brokerPublishers.update((outcome) => store.settle(outcome));
    }
    const hasUnsettledPage = this.#unsettledOutcome !== undefined;
    const gatheringTime = this.#withdrawalBatches.gathersUntil - clock.now();
    const skipsWithdrawals = gatheringTime > 0 && !this.#closeController.signal.aborted;
    const pendingPoll = store.look(brokerName(), { skipsWithdrawals });
    // Settle the last page concurrently with the poll. In a busy pool, both statements then wait for their connections
    // at the same time.
    if (hasUnsettledPage) await Promise.all([this.#settleLastPage(), pendingPoll.catch(() => {})]);
    const { lanes, next, hasMoreDue, isQuiet = false } = await pendingPoll;
    const isPrefetchValid = String(prefetchedPage?.lanes) === String(lanes) &&
      lanes.every((lane) => this.#leases.holds(lane));
    const leasedLanes = await this.#leases.hold(lanes);
    // Read only after the leases are taken, so that no other process publishes the same events.
    const page = prefetchedPage !== undefined && isPrefetchValid
      ? prefetchedPage.entries
      : await this.#readPage(leasedLanes);
    const { withdrawals, events = [] } = Object.groupBy(
      page,
      ({ event }) => event !== undefined && isWithdrawal(event) ? "withdrawals" : "events",
    );
    const pendingWithdrawals = withdrawals && this.#withdraw(withdrawals);
    const entries = this.#brokerPublishers?.publishable(events) ?? events;
    const pageResult = entries.length > 0 ? await this.#publishPage(entries, leasedLanes) : undefined;
    if (pendingWithdrawals !== undefined) {
      // Drop the page that was read ahead, because it may have these withdrawals again.
      this.#prefetchedPage = undefined;
      await pendingWithdrawals;
      const mayHaveMore = hasMoreDue || page.length >= OUTBOX_BATCH_SIZE / 2 || page.at(-1)!.endsPage;
      if (pageResult || mayHaveMore || this.#closeController.signal.aborted) {
        return pageResult ?? { state: "more" };
      }
      // Let further withdrawals gather, or a steady flow of timers would cost a round for each.
      const dueTimes = page.map(({ event }) => event!.at ?? Infinity);
      return { state: "idle", next: Math.min(next, clock.wall() + LAZY_WAKE_DELAY, ...dueTimes), isQuiet };
    }
    if (pageResult !== undefined) return pageResult;
    failingTopics.prune();
    // Prune only if all leases are held. Otherwise some lanes were not read, and events of an unreachable broker may
    // still be waiting there.
    if (leasedLanes.length === lanes.length && page.length === 0) this.#brokerPublishers?.prune();
    if (lanes.length === 0) this.#stallDetector.recordEmptyOutbox();
    if (failingTopics.isBrokerUnreachable) return { state: "failed", error: this.#publisher.lastError };
    if (hasMoreDue) return { state: "more" };
    // After a concurrent settle, the lanes that this relay holds do not count as busy. The poll may only have seen the
    // page that was being deleted.
    const isBusy = lanes.length > (hasUnsettledPage ? leasedLanes.length : 0);
    const nextLookAt = skipsWithdrawals ? Math.min(next, clock.wall() + gatheringTime) : next;
    return { state: isBusy ? "busy" : "idle", next: nextLookAt, isQuiet };
  }

  /** Starts withdrawals, and waits briefly for them. If they take longer, their end wakes the relay. */
  async #withdraw(entries: readonly OutboxEntry[]): Promise<void> {
    const { system: { clock, platform } } = this.#context;
    const pendingBatch = this.#withdrawalBatches.start(entries);
    clock.track?.(pendingBatch);
    await waitAtMost(clock, WITHDRAWAL_PATIENCE, pendingBatch);
    void this.#withdrawalBatches.running?.then(() => this.wake());
    if (entries.length >= OUTBOX_BATCH_SIZE) {
      await new Promise<void>((resolve) => platform.endOfTurn(resolve));
    }
  }

  async #readPage(
    lanes: readonly string[],
    except?: readonly OutboxEntry[],
  ): Promise<readonly OutboxEntry[]> {
    const brokerPublishers = this.#brokerPublishers;
    const pageOptions = {
      limit: this.#pageSize(),
      except,
      skippedBrokers: brokerPublishers?.skippedBrokers,
      holdsBack: brokerPublishers?.holdsBack,
    };
    const skippedTopics = this.#skippedTopics;
    const pages = await Promise.all(
      lanes.map(async (lane) => {
        const entries = await this.#store.oldest(lane, skippedTopics, {
          ...pageOptions,
          findOverdue: brokerPublishers && ((waiting) => brokerPublishers.findOverdue(lane, waiting)),
        });
        for (const entry of entries) entry.lane = lane;
        return entries;
      }),
    );
    return mergePages(pages.flat(), pageOptions.limit);
  }

  get #skippedTopics(): ReadonlySet<string> {
    const { skippedTopics } = this.#brokerPublishers ?? this.#publisher.failingTopics;
    return new Set([...skippedTopics, ...this.#withdrawalBatches.skippedNames]);
  }

  async #publishPage(entries: readonly OutboxEntry[], lanes: readonly string[]): Promise<RoundResult> {
    const store = this.#store;
    const { clock, platform } = this.#context.system;
    const startedAt = clock.now();
    // Stop when a lease has expired, as after a freeze of this process. Another process has then taken over the
    // remaining events.
    const mayContinue = (): boolean =>
      clock.now() <= this.#closeDeadline && lanes.every((lane) => this.#leases.holds(lane));
    // During a backlog, read the next page while this page is published. If that read fails, the next round reads the
    // page again.
    const shouldReadAhead = store.wait !== undefined && entries.length >= OUTBOX_BATCH_SIZE &&
      this.#skippedTopics.size === 0 &&
      this.#brokerPublishers?.areReady !== false;
    const pendingReadAhead = shouldReadAhead
      ? this.#readPage(lanes, entries).catch((): never[] => [])
      : undefined;
    const { outcome, mustWait } = await (this.#brokerPublishers ?? this.#publisher).publish(
      entries,
      mayContinue,
    );
    const events = outcome.published.length;
    this.#lastPageStats = { events, eventTime: Math.max(clock.now() - startedAt, 1) / Math.max(events, 1) };
    const nextPage = await pendingReadAhead;
    if (nextPage?.length && outcome.published.length === entries.length) {
      this.#prefetchedPage = { lanes, entries: nextPage };
    }
    if (store.wait === undefined) await store.settle(outcome);
    else this.#unsettledOutcome = outcome;
    if (mustWait) {
      await this.#settleLastPage();
      return { state: "failed", error: this.#publisher.lastError };
    }
    // Yield to the event loop after a full page, because the store and the broker may both work without any I/O.
    if (entries.length >= OUTBOX_BATCH_SIZE || entries.at(-1)!.endsPage) {
      await new Promise<void>((resolve) => platform.endOfTurn(resolve));
    }
    return { state: "more" };
  }

  /**
   * Writes the outcome of the last page to the store. If that fails, the outcome is retained and the next round
   * retries, so that the page is not published again and again.
   */
  async #settleLastPage(): Promise<void> {
    if (this.#unsettledOutcome !== undefined) await this.#store.settle(this.#unsettledOutcome);
    this.#unsettledOutcome = undefined;
  }

  /**
   * Returns how many events to read. In a busy pool, pages are large from the start, because each page costs a long
   * wait for a connection.
   */
  #pageSize(): number {
    const { wait = 0, largestPage = OUTBOX_BATCH_SIZE } = this.#store;
    const { events, eventTime } = this.#lastPageStats;
    const growthLimit = Math.max(MAX_PAGE_GROWTH * events, wait / ASSUMED_EVENT_TIME);
    const size = Math.min((TARGET_PAGE_TIME + wait) / eventTime, growthLimit, largestPage);
    // Round down to the batch size times a power of two, so that a store has only a few different statements to
    // prepare.
    return OUTBOX_BATCH_SIZE * 2 ** Math.max(0, Math.floor(Math.log2(size / OUTBOX_BATCH_SIZE)));
  }

  /** Sleeps until the next poll or due time. Returns early when the outbox closes. */
  async #sleepUntilNextPoll(
    times: { readonly poll: number; readonly due: number },
    { unlessWoken }: { readonly unlessWoken: boolean },
  ): Promise<void> {
    const wakeUpController = new AbortController();
    const { signal } = this.#closeController;
    if (signal.aborted || (unlessWoken && this.#wasWoken)) return;
    if (unlessWoken) this.#interruptSleep = () => wakeUpController.abort();
    await sleepUntilPoll(this.#context.system.clock, times, {
      signal: AbortSignal.any([wakeUpController.signal, signal]),
      background: true,
    }).catch(() => {});
    this.#interruptSleep = undefined;
  }
}

/**
 * Merges the pages of several lanes in write order. The result ends before any entry that could overtake an unread or
 * blocked entry.
 */
function mergePages(entries: readonly OutboxEntry[], size: number): OutboxEntry[] {
  const sortedEntries = entries.toSorted((a, b) => a.order - b.order).slice(0, size);
  const endIndex = sortedEntries.findIndex(({ waits: isBlocked }, index) =>
    isBlocked || sortedEntries[index - 1]?.endsPage
  );
  return endIndex < 0 ? sortedEntries : sortedEntries.slice(0, endIndex);
}
