/**
 * A subscription of the `sqlite` broker.
 *
 * @module
 */

import { sleep } from "../../system/clock.ts";
import type { Logger } from "../../system/log.ts";
import type { System } from "../../system/platform.ts";
import type { JoinOptions } from "../driver.ts";
import type { Member } from "../member.ts";
import { RetryShare } from "../retry_share.ts";
import type { EventsFile, OpenFile } from "./file.ts";
import type { History, Progress } from "./history.ts";
import { Reservation, Reservations } from "./reservation.ts";
import { MEMBER_TTL, type Place } from "./store.ts";

/** Maximum number of events that a subscription takes at once while other members of its queue wait. */
const SHARE = 8;
/** How long the member that took the last event lets others go first, in ms. */
const YIELD = 2;

/** Options of {@link joinFile}. */
export interface SqliteMemberOptions extends JoinOptions {
  /** Topic of the subscription. */
  readonly topic: string;
  /** How long an event stays reserved, in ms. */
  readonly lease: number;
  /** Logs a queue that the file has lost. */
  readonly log: Logger;
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
}

/** Adds a subscription to the file. It moves to a new file if this one is deleted or replaced. */
export async function joinFile(file: EventsFile, options: SqliteMemberOptions): Promise<Member<Reservation>> {
  const { topic, queue, lease, log, system: { clock, random } } = options;
  const share = new RetryShare();
  let open: OpenFile;
  let place: Place;
  let reservations: Reservations;
  /** How far the queue is known to have come. */
  let progress: Progress;
  let joining: Promise<void> | undefined;
  let renewed = clock.now();
  /** While draining, events after this position are not taken. */
  let last = Infinity;

  async function join(startIn: (history: History) => number): Promise<void> {
    const next = await file.open();
    file.listen();
    file.retain(next, topic, "subscriber");
    const id = 1 + Math.floor(random.next() * (2 ** 52 - 1));
    // Outside of the transaction, as it may throw. An existing queue does not need it.
    // A position of tables that were lost may be ahead of all events.
    const start = file.try(() =>
      next.store.hasQueue(topic, queue) ? 0 : Math.min(startIn(next.history), next.history.head)
    );
    place = await next.writer.write(() => next.store.join({ id, topic, queue, start, lease }, clock.wall()));
    open = next;
    progress = { position: start, time: clock.wall() };
    reservations = new Reservations({ file, open, place, clock });
  }

  function rejoin(): Promise<void> {
    return joining ??= join((history) => {
      // Everything in a new file was published since.
      if (history !== open.history) return history.start(topic, "first");
      log.error("the events file has lost a queue, which is created again: events may be missing", {
        topic,
        queue,
      });
      return history.resume(topic, progress);
    }).finally(() => joining = undefined);
  }

  await join((history) => history.start(topic, options.from));
  return {
    lease,

    async take(count, signal) {
      if (!file.isCurrent(open)) await rejoin();
      const seen = file.changes.count;
      const { store, writer } = open;
      const found = file.try(() => store.look(place, clock.wall()));
      if (found.next === undefined) {
        await rejoin();
        return [];
      }
      progress = { position: found.next, time: clock.wall() };
      if (found.ready) {
        if (found.yield) await sleep(clock, YIELD, { signal, background: true }).catch(() => {});
        const most = found.yield ? Math.min(count, SHARE) : count;
        for (let more = true; more && !signal.aborted;) {
          const taken = await writer.write(() =>
            store.take(place, { count: most, now: clock.wall(), lease, last, share })
          );
          if (taken.claims.length > 0) {
            return taken.claims.map((claim) => new Reservation(claim, reservations));
          }
          more = taken.more;
        }
      }
      if (last === Infinity) await file.changes.after(seen, { within: found.due - clock.wall(), signal });
      return [];
    },

    async renew(held) {
      const now = clock.now();
      if (held.length === 0 && now - renewed < MEMBER_TTL / 3) return;
      if (!file.isCurrent(open)) await rejoin();
      const positions = held.filter((one) => one.of.open === open).map(({ claim }) => claim.position);
      const work = (): boolean => open.store.renew(place, { now: clock.wall(), lease, positions });
      // Its queue is deleted if the process has slept for days.
      if (!await open.writer.write(work, { urgent: true })) await rejoin();
      renewed = now;
    },

    async retire() {
      last = await open.writer.write(() => open.store.retire(place));
      file.changes.wake();
    },

    async leave() {
      if (file.opened === open) return await open.writer.write(() => open.store.leave(place));
    },
  };
}
