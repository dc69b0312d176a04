/**
 * A subscription of the `redis` broker.
 *
 * @module
 */

import { messageOf } from "../../../runtime/model/errors.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { Platform, System } from "../../../runtime/system/platform.ts";
import { Changes } from "../../../runtime/broker/changes.ts";
import type { Member, Reserved } from "../../../runtime/broker/member.ts";
import { RetryShare } from "../../../runtime/broker/retry_share.ts";
import { Batches } from "../client/batches.ts";
import type { Notifications } from "./notifications.ts";
import type { EvictionPolicy } from "./server.ts";
import { type Claim, MEMBER_TTL, type Place, type RedisStore, type Taken } from "./store.ts";

/** How often a subscription asks for events if no change is announced, in ms. */
export const LOOK = 5_000;
/** How long the member that got the last event lets others go first, in ms. */
const YIELD = 2;
/** How long a member lets others go first with an event that it could not handle, in ms. */
const FAILED_YIELD = 20;

/** Options of {@link joinRedis}. */
export interface RedisMemberOptions {
  /** The subscription in the server. */
  readonly place: Place;
  /** The position after which a new queue begins; `$`: with new events. */
  readonly start: string;
  /** Announces new events. */
  readonly notifications: Notifications;
  /** Warns if the server may delete events. */
  readonly eviction: EvictionPolicy;
  /** Clock, and the end of the turn. */
  readonly system: Pick<System, "clock"> & { readonly platform: Pick<Platform, "endOfTurn"> };
  /** Logs if the queue was gone. */
  readonly log: Logger;
}

/** Adds a subscription on the server. It creates its queue again if that is gone. */
export async function joinRedis(store: RedisStore, options: RedisMemberOptions): Promise<Member> {
  const { place, start, notifications, eviction, system: { clock, platform }, log } = options;
  const { topic, queue } = place;
  const changes = new Changes(clock, LOOK);
  const listening = await notifications.listen(topic, () => changes.wake());
  eviction.refresh();
  const now = await store.join(place, start).catch((error) => {
    listening[Symbol.dispose]();
    throw error;
  });
  const handled = new Batches<string, void>({
    platform,
    sizeOf: () => 0,
    send: (positions) => store.acknowledge(place, positions),
  });
  const share = new RetryShare();
  /** Positions of the events that it has. */
  const held = new Set<string>();
  /** Position of the last event that was taken. */
  let at = start === "$" ? now : start;
  /** Number of connections when events were last asked for. */
  let { connections } = store;
  /** What to wait for, if the server had nothing. */
  let idle: { readonly seen: number; readonly due: number } | undefined;
  /** While draining, events after this position are not taken. */
  let last: string | undefined;
  /** This member got the last event, and the queue has others. */
  let served = false;
  /** This member could not handle the last event. */
  let failed = false;
  /** The server counts it only for a lease, as it had events. */
  let leased = false;

  async function ask(count: number, signal: AbortSignal): Promise<Taken> {
    const current = store.connections;
    handled.flush();
    try {
      if (current !== connections) await store.recover(place, held);
      connections = current;
      return await store.take(place, { count, share, last, signal });
    } catch (error) {
      if (!messageOf(error).includes("NOGROUP")) throw error;
      await store.join(place, at);
      log.error("the queue was gone from Redis, and is created again: events that were only there are lost", {
        topic,
        queue,
      });
      connections = store.connections;
      return await store.take(place, { count, share, last, signal });
    }
  }

  function reserve(claim: Claim): Reserved {
    const { message, attempt, position, interrupted, unreadable } = claim;
    const settle = async (told: Promise<boolean | void>): Promise<void> => {
      const isNextDue = await told;
      held.delete(position);
      if (isNextDue) changes.wake();
    };
    let counted = !interrupted;
    held.add(position);
    return {
      topic,
      message,
      attempt,
      position,
      unreadable,
      begin: interrupted
        ? async () => {
          await store.count(place, claim);
          counted = true;
        }
        : undefined,
      done: () => settle(message.key === undefined ? handled.add(position) : store.done(place, claim)),
      retry(delay) {
        failed = true;
        return settle(store.retry(place, claim, { delay, uncounted: false }));
      },
      postpone: (delay) => settle(store.retry(place, claim, { delay, uncounted: true })),
      release: ({ begun }) => settle(store.retry(place, claim, { delay: 0, uncounted: counted && !begun })),
      giveUp: (reason, attempt = claim.attempt) => settle(store.bury(place, { ...claim, attempt }, reason)),
    };
  }

  return {
    lease: store.lease,
    pipelined: true,

    get warnings() {
      return eviction.warnings;
    },

    async take(count, signal) {
      eviction.refresh();
      if (idle !== undefined && last === undefined) {
        await changes.after(idle.seen, { within: idle.due - clock.now(), signal });
        const pause = idle.seen === changes.count && failed ? FAILED_YIELD : served ? YIELD : 0;
        if (pause > 0) await sleep(clock, pause, { signal, background: true }).catch(() => {});
        served = false;
      }
      idle = undefined;
      while (!signal.aborted) {
        const seen = changes.count;
        const { claims, others, due, more } = await ask(count, signal);
        if (claims.length > 0) {
          served = others;
          failed = false;
          leased = true;
          at = claims.at(-1)!.position;
          return claims.map(reserve);
        }
        if (more) continue;
        notifications.check();
        idle = { seen, due: clock.now() + due };
        break;
      }
      return [];
    },

    async renew({ length }) {
      if (length === 0 && !leased) return;
      leased = length > 0;
      await store.renew(place, leased ? store.lease : MEMBER_TTL);
    },

    async retire() {
      last = await store.retire(place);
      changes.wake();
    },

    leave() {
      listening[Symbol.dispose]();
      changes.close();
      return store.leave(place, last);
    },
  };
}
