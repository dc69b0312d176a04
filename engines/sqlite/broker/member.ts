/**
 * A subscription of the `sqlite` broker.
 *
 * @module
 */

import { sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { JoinOptions } from "../../../runtime/broker/driver.ts";
import { type InternalMember, RetryShare } from "../../../runtime/broker/create_broker.ts";
import type { EventsFile, OpenFile } from "./file.ts";
import type { EventHistory, ReaderProgress } from "./history.ts";
import { Reservation, Reservations } from "./reservation.ts";
import { SQLITE_CONSUMER_TTL, type SqliteConsumerRef } from "./store.ts";

/** Maximum number of events that a consumer takes at once while other consumers of its queue are waiting. */
const MAX_FAIR_BATCH = 8;
/** How long the consumer that took the last event waits so that other consumers can go first, in ms. */
const YIELD_DELAY = 2;

/** Options of {@link subscribeInEventsFile}. */
export interface SqliteMemberOptions extends JoinOptions {
  /** Topic of the subscription. */
  readonly topic: string;
  /** How long an event stays reserved, in ms. */
  readonly lease: number;
  /** Logs an error if the queue has disappeared from the file. */
  readonly log: Logger;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
}

/** Adds a subscription to the events file. If the file is deleted or replaced, the subscription moves to the new file. */
export async function subscribeInEventsFile(
  file: EventsFile,
  options: SqliteMemberOptions,
): Promise<InternalMember<Reservation>> {
  const { topic, queue, lease, log, system: { clock, random } } = options;
  const retryShare = new RetryShare(() => file.changeNotifier.wake());
  let joinedFile: OpenFile;
  let consumer: SqliteConsumerRef;
  let reservations: Reservations;
  /** The last known read progress of the queue. */
  let progress: ReaderProgress;
  let pendingJoin: Promise<void> | undefined;
  let renewedAt = clock.now();
  /** While draining, events after this position are not taken. */
  let lastPositionToTake = Infinity;

  async function join(findStart: (history: EventHistory) => number): Promise<void> {
    const openedFile = await file.open();
    file.listen();
    file.retain(openedFile, topic, "subscriber");
    const id = 1 + Math.floor(random.next() * (2 ** 52 - 1));
    // Compute the start position outside the transaction, because the computation may throw. An existing queue needs no
    // start position. Limit the position to the newest event, because a position from tables that were lost may be
    // ahead of all events.
    const start = file.repairAndRead(() =>
      openedFile.store.hasQueue(topic, queue)
        ? 0
        : Math.min(findStart(openedFile.history), openedFile.history.head)
    );
    consumer = await openedFile.writer.write(() =>
      openedFile.store.join({ id, topic, queue, start, lease }, clock.wall())
    );
    joinedFile = openedFile;
    progress = { position: start, time: clock.wall() };
    reservations = new Reservations({ file, open: joinedFile, place: consumer, clock });
  }

  function rejoin(): Promise<void> {
    return pendingJoin ??= join((history) => {
      // In a new file, start from the first event, because all its events were published after the subscription began.
      if (history !== joinedFile.history) return history.start(topic, "first");
      log.error("the events file has lost a queue, which is created again: events may be missing", {
        topic,
        queue,
      });
      return history.resume(topic, progress);
    }).finally(() => pendingJoin = undefined);
  }

  await join((history) => history.start(topic, options.from));
  return {
    lease,
    retryShare,

    async take(count, signal) {
      if (!file.isCurrent(joinedFile)) await rejoin();
      const seenChangeCount = file.changeNotifier.count;
      const { store, writer } = joinedFile;
      const mayRetry = retryShare.capacity > 0;
      const status = file.repairAndRead(() => store.pollQueue(consumer, clock.wall(), mayRetry));
      if (status.next === undefined) {
        await rejoin();
        return [];
      }
      progress = { position: status.next, time: clock.wall() };
      if (status.ready) {
        if (status.yield) await sleep(clock, YIELD_DELAY, { signal, background: true }).catch(() => {});
        const maxCount = status.yield ? Math.min(count, MAX_FAIR_BATCH) : count;
        for (let hasMore = true; hasMore && !signal.aborted;) {
          const taken = await writer.write(() =>
            store.take(consumer, {
              count: maxCount,
              now: clock.wall(),
              lease,
              maxPosition: lastPositionToTake,
              share: retryShare,
              hasPostponed: status.hasPostponed,
            })
          );
          if (taken.claims.length > 0) {
            return taken.claims.map((claim) => new Reservation(claim, reservations));
          }
          hasMore = taken.hasMore;
        }
      }
      if (lastPositionToTake === Infinity) {
        await file.changeNotifier.after(seenChangeCount, { within: status.due - clock.wall(), signal });
      }
      return [];
    },

    async renew(held) {
      const now = clock.now();
      if (held.length === 0 && now - renewedAt < SQLITE_CONSUMER_TTL / 3) return;
      if (!file.isCurrent(joinedFile)) await rejoin();
      const positions = held.filter((reservation) => reservation.reservations.open === joinedFile).map((
        { claim },
      ) => claim.position);
      const renewInStore = (): boolean =>
        joinedFile.store.renew(consumer, { now: clock.wall(), lease, positions });
      // Rejoin if the queue no longer exists. A queue is deleted if its process has been suspended for days.
      if (!await joinedFile.writer.write(renewInStore, { urgent: true })) await rejoin();
      renewedAt = now;
    },

    async retire() {
      lastPositionToTake = await joinedFile.writer.write(() => joinedFile.store.retire(consumer));
      file.changeNotifier.wake();
    },

    async leave() {
      if (file.opened === joinedFile) {
        return await joinedFile.writer.write(() => joinedFile.store.leave(consumer));
      }
    },
  };
}
