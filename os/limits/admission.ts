/**
 * Decides whether a call or an event may pass the gate of its key, and if not, when it should come again. No I/O.
 *
 * An event that must wait books a turn of its own, so a backlog does not come back all at once. A booking is no right to
 * pass: after a restart, thousands of turns may be overdue. The gate therefore also counts what really passes.
 *
 * Nor does a booking hold others back for long. If turns or leases stay unused, because events were deleted or the limit was
 * raised, the gate forgets the times that it has given out. Waiting events get earlier times at their rechecks.
 *
 * @module
 */

import {
  type GateRate,
  nextTurn,
  type RateNow,
  restedAtFor,
  returnTurn,
  takeTurn,
  type TurnCount,
} from "./gate.ts";

/** The limits of each key. */
export interface GateLimits {
  /** `undefined`: any rate. */
  readonly pace: GateRate | undefined;
  /** How many handlers may run at a time. `undefined`: any number. */
  readonly concurrency: number | undefined;
}

/** The stored gate of one key. It counts the turns of what has passed. Its times are in ms since the epoch. */
export interface Gate extends TurnCount {
  /** As in `nextTurn`, for what has passed or has booked a turn. */
  bookedUntil: number;
  /** The rate for which the turns were booked. @default {unknown} */
  rate?: number;
  /** How much time has gone unused between the booked turns, in ms. @default {0} */
  unused?: number | undefined;
  /** When the lease of each running handler ends, by a random id. */
  leases: Record<string, number>;
  /** When the last of the events comes again that have found all leases taken. */
  lastReturn: number;
  /** How long a handler usually runs, in ms. @default {none has ended yet} */
  duration?: number;
  /** When the last free lease was taken. @default {unknown} */
  filledAt?: number;
  /** Since when a lease has been free. @default {none is free, or it is unknown} */
  freeSince?: number | undefined;
}

/** A call or an event at a gate. */
export interface Arrival {
  /** The id for its lease. */
  readonly id: string;
  /** Whether it comes again at the time that it is told, as an event does. */
  readonly waits: boolean;
  /** The time of the turn that it has booked, or {@link UNRECOGNIZED}. @default {it has booked none} */
  readonly booked?: number | undefined;
  /** Work whose turn is after this time returns earlier, for a recheck. @default {Infinity} */
  readonly horizon?: number;
  /** Whether it only asks. If it may pass, it takes nothing, but its turn is booked for now. @default {false} */
  readonly onlyAsks?: boolean;
}

/** Why an arrival may not pass. */
export interface Refusal {
  /** The limit that is reached. */
  readonly by: "rate" | "concurrency";
  /** When to come again, in ms since the epoch. `Infinity`: the gate has kept no time for it, so it needs a recheck. */
  readonly until: number;
}

/** {@link Arrival.booked} of an event without an id. If such an event always counted as new, it would never reach its turn. */
export const UNRECOGNIZED = 0;
/** How long a handler counts as running unless its node renews the lease, in ms. */
export const LEASE = 30_000;
/** How late a broker may deliver an event that still counts as on time: in ms, or as a share of the time between turns. */
const TOLERANCE = { least: 250, share: 0.1 } as const;
/** How much time may go unused before a gate forgets the turns that are booked, in ms. */
const MOST_UNUSED = 2_000;
/** Bounds of the time between the returns of two events that wait for a lease, in ms. */
const SPACING = { least: 1, most: 1_000, mostIfUnknown: 100 } as const;
/** The shortest wait for a lease, in ms. */
const LEAST_WAIT = 10;
/**
 * How long handlers are taken to run until the first has ended, in ms: for the returns of the next second, and for later
 * returns. If those were too far apart, leases would stay unused for long.
 */
const ASSUMED_DURATION = { soon: 1_000, later: 100 } as const;
/** How many events return in the time in which one lease usually ends. With fewer, leases would stay unused for longer. */
const RETURNS_PER_LEASE = 3;
/** The weight of one handler in {@link Gate.duration}, and the multiple of that duration that it counts as at most. */
const SAMPLE = { weight: 0.25, most: 4 } as const;

/** Returns the gate of a key that has no entry. */
export function newGate(): Gate {
  return { restedAt: 0, bookedUntil: 0, leases: {}, lastReturn: 0 };
}

/** Returns the time after which a gate holds nothing back, and may be deleted. */
export function idleAt({ restedAt, bookedUntil, leases, lastReturn }: Gate): number {
  return Math.max(restedAt, bookedUntil, lastReturn, ...Object.values(leases));
}

/** Changes a gate for an arrival. Returns `undefined` if the arrival has passed, or may pass if it only asks. */
export function admit(
  gate: Gate,
  arrival: Arrival,
  { pace, concurrency, now }: GateLimits & { readonly now: number },
): Refusal | undefined {
  const turn = pace && findTurn(gate, arrival, { pace, now });
  if (turn !== undefined && "until" in turn) return turn;
  const refusal = concurrency === undefined ? undefined : takeLease(gate, arrival, { concurrency, now });
  if (refusal !== undefined) return refusal;
  if (!arrival.onlyAsks) turn?.take();
  turn?.book?.();
  return undefined;
}

/** Gives back the turn of an event that has passed, but whose handler has not run. */
export function giveBack(gate: Gate, pace: GateRate): void {
  returnTurn(gate, pace);
  gate.bookedUntil -= 1_000 / pace.rate;
}

/** Ends the lease of a handler that has run for `ms`. */
export function release(
  gate: Gate,
  id: string,
  { ms, now }: { readonly ms: number; readonly now: number },
): void {
  gate.freeSince ??= now;
  delete gate.leases[id];
  const usual = gate.duration ?? ms;
  // One handler that hangs must not spread a whole backlog over hours.
  const sample = Math.min(ms, SAMPLE.most * Math.max(usual, LEAST_WAIT));
  gate.duration = usual + SAMPLE.weight * (sample - usual);
}

/** Returns how to count the arrival if it passes now. If the rate forbids that, an event books the next free turn. */
function findTurn(
  gate: Gate,
  { waits, booked, horizon = Infinity }: Arrival,
  { pace, now }: RateNow,
): { take(): void; book?(): void } | Refusal {
  const restedAt = restedAtFor(gate, { pace, now });
  const isDue = booked !== undefined && booked <= now;
  if (isDue) {
    // Without a tolerance, each event that is a little late would cost the next event its turn.
    const tolerance = Math.floor(Math.max(TOLERANCE.least, TOLERANCE.share * 1_000 / pace.rate));
    const from = now - booked <= tolerance ? now - tolerance : now;
    const turn = nextTurn(restedAt, pace, from);
    if (turn.at <= now) {
      return {
        take(): void {
          takeTurn(gate, turn.restedAt, { pace, now });
          if (from > restedAt) gate.unused = (gate.unused ?? 0) + from - restedAt;
        },
      };
    }
  }
  // An event that has missed its turn shows that the unused turns were not abandoned: the other events are late, too.
  if (!isDue || booked === UNRECOGNIZED) forgetIdleBookings(gate, restedAt, { pace, now });
  const { at, restedAt: bookedUntil } = nextTurn(Math.max(restedAt, gate.bookedUntil), pace, now);
  if (at <= now) {
    return {
      take: () => takeTurn(gate, nextTurn(restedAt, pace, now).restedAt, { pace, now }),
      book: () => void Object.assign(gate, { bookedUntil, rate: pace.rate, unused: undefined }),
    };
  }
  if (booked !== undefined && !isDue && booked <= at) return { by: "rate", until: booked };
  // At its recheck, an event without an id would book a second turn.
  if (booked === UNRECOGNIZED && at > horizon) return { by: "rate", until: Infinity };
  if (waits) gate.bookedUntil = bookedUntil;
  return { by: "rate", until: at };
}

/** Frees all booked turns if they were booked for a lower rate, or if their events do not come. */
function forgetIdleBookings(gate: Gate, restedAt: number, { pace, now }: RateNow): void {
  if (gate.bookedUntil <= restedAt) return;
  const openFor = Math.max(0, now - nextTurn(restedAt, pace, 0).at);
  if ((gate.unused ?? 0) + openFor <= MOST_UNUSED && pace.rate <= (gate.rate ?? Infinity)) return;
  Object.assign(gate, { bookedUntil: restedAt, rate: pace.rate, unused: undefined });
}

/** Gives the arrival a lease if one is free. Otherwise an event gets the next time to return. */
function takeLease(
  gate: Gate,
  { id, waits, horizon = Infinity, onlyAsks }: Arrival,
  { concurrency, now }: { readonly concurrency: number; readonly now: number },
): Refusal | undefined {
  gate.leases = Object.fromEntries(Object.entries(gate.leases).filter(([, end]) => end > now));
  const free = concurrency - Object.keys(gate.leases).length;
  const spacing = spacingOf(gate, concurrency, now);
  if (free <= 0) {
    gate.freeSince = undefined;
    const until = Math.max(waits ? gate.lastReturn : 0, now) + spacing;
    if (until > horizon) return { by: "concurrency", until: Infinity };
    if (waits) gate.lastReturn = until;
    return { by: "concurrency", until: Math.max(Math.ceil(until), now + LEAST_WAIT) };
  }
  if (onlyAsks) return undefined;
  gate.leases[id] = now + LEASE;
  gate.freeSince ??= now;
  // The events that should have returned meanwhile are gone, or were spread out for slower handlers.
  if (now - gate.freeSince > TOLERANCE.least + 2 * spacing) gate.lastReturn = Math.min(gate.lastReturn, now);
  if (free === 1) Object.assign(gate, { filledAt: now, freeSince: undefined });
  return undefined;
}

/** Nobody knows when a lease will end. So the events of a key return one after another, however many wait. */
function spacingOf(
  { duration, filledAt, freeSince, lastReturn }: Gate,
  concurrency: number,
  now: number,
): number {
  // While no lease is free, each handler has run at least since the last one was taken.
  const running = freeSince === undefined ? now - (filledAt ?? now) : 0;
  const assumed = lastReturn < now + 1_000 ? ASSUMED_DURATION.soon : ASSUMED_DURATION.later;
  const expected = Math.max(duration ?? assumed, running / SAMPLE.most);
  const most = duration === undefined ? SPACING.mostIfUnknown : SPACING.most;
  return Math.min(most, Math.max(SPACING.least, expected / concurrency / RETURNS_PER_LEASE));
}
