/**
 * Carries out the withdrawals that a relay reads, beside its events. A withdrawal needs no order, so no event waits for a
 * slow or failing one.
 *
 * @module
 */

import { abortAfter } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { skipNameOf, WITHDRAWAL_TOPIC, type Withdrawals } from "../internal/broker_timers.ts";
import { OUTBOX_BATCH_SIZE, type OutboxEntry, type RelaySource } from "../outbox_store.ts";
import { RELAY_RETRY_PAUSE } from "./failing_topics.ts";
import type { RelayContext } from "./page_publisher.ts";
import { isPermanentError, PUBLISH_TIMEOUT } from "./publications.ts";
import type { StallDetector } from "./stall.ts";

/** How long a relay lets the withdrawals of SQL transactions gather after a small batch, in ms. A batch costs several statements. */
const GATHERING_TIME = 250;

/** What a {@link WithdrawalBatches} needs. */
export interface WithdrawalBatchesDependencies {
  /** The system and the log of the process. */
  readonly context: RelayContext;
  /** The outbox. */
  readonly store: Pick<RelaySource, "has" | "settle">;
  /** Deletes the broker's timers. */
  readonly withdrawals: Withdrawals;
  /** Records failed withdrawals, to detect that the relay is stalled. */
  readonly stall: StallDetector;
}

/** Runs one batch of withdrawals at a time, and pauses those that fail. */
export class WithdrawalBatches {
  /** Resolves when the current batch has ended; `undefined` if none is running. It never rejects. */
  running: Promise<void> | undefined;
  /** Until when the relay need not look for rows that are withdrawals, on the monotonic clock. */
  gathersUntil = -Infinity;
  readonly #dependencies: WithdrawalBatchesDependencies;
  /** For each result of {@link skipNameOf}: its failures in a row, and the end of its pause on the monotonic clock. */
  readonly #pauses = new Map<string, { readonly failureCount: number; readonly until: number }>();

  constructor(dependencies: WithdrawalBatchesDependencies) {
    this.#dependencies = dependencies;
  }

  /** The names of the withdrawals that a read must leave out, as it leaves out failing topics. */
  get skippedNames(): readonly string[] {
    if (this.running !== undefined) return [WITHDRAWAL_TOPIC];
    const now = this.#dependencies.context.system.clock.now();
    return [...this.#pauses].filter(([, { until }]) => until > now).map(([name]) => name);
  }

  /** Starts a batch, unless one is running. The entries then stay in their lanes for a later batch. */
  start(entries: readonly OutboxEntry[]): Promise<void> {
    return this.running ??= this.#run(entries).finally(() => this.running = undefined);
  }

  async #run(entries: readonly OutboxEntry[]): Promise<void> {
    const { context: { system: { clock } }, store, withdrawals } = this.#dependencies;
    using timeout = abortAfter(clock, PUBLISH_TIMEOUT);
    const failures = new Map<OutboxEntry, unknown>();
    await Promise.all(
      entries.map((entry) =>
        untilAborted(withdrawals.finish(entry, store), timeout.signal).catch((error) => {
          // A broker that can never delete such a timer has none.
          if (!isPermanentError(error)) failures.set(entry, error);
        })
      ),
    );
    if (entries.length < OUTBOX_BATCH_SIZE / 2 && entries[0]!.event!.topic === WITHDRAWAL_TOPIC) {
      this.gathersUntil = clock.now() + GATHERING_TIME;
    }
    const doneEntries = entries.filter((entry) => !failures.has(entry));
    try {
      await store.settle({
        published: doneEntries.filter(({ event }) => event!.at === undefined),
        postponed: doneEntries.filter(({ event }) => event!.at !== undefined),
        refused: new Map(),
      });
    } catch (error) {
      for (const entry of doneEntries) failures.set(entry, error);
    }
    for (const [name, group] of Map.groupBy(entries, ({ event }) => skipNameOf(event!.topic))) {
      const failedEntry = group.find((entry) => failures.has(entry));
      if (failedEntry !== undefined) this.#pause(name, failedEntry, failures.get(failedEntry));
      else if (this.#pauses.delete(name)) this.#dependencies.stall.recordTopicSuccess(name);
    }
  }

  #pause(name: string, { event }: OutboxEntry, error: unknown): void {
    const { context: { log, system: { clock } }, stall } = this.#dependencies;
    const failureCount = (this.#pauses.get(name)?.failureCount ?? 0) + 1;
    this.#pauses.set(name, { failureCount, until: clock.now() + backoff(RELAY_RETRY_PAUSE, failureCount) });
    stall.recordEventFailure({ id: event!.id, topic: name }, error);
    if (failureCount > 1) return;
    log.warn("the broker may still have timers that were replaced or canceled; trying again", { error });
  }
}
