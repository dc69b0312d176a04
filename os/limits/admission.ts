/**
 * Decides whether a call or an event may pass the gate of its key, and if not, when it should come again. No I/O.
 *
 * An event that must wait books a turn of its own, so a backlog does not come back all at once. A booking is no right to
 * pass: after a restart, thousands of turns may be overdue. The gate therefore also counts what really passes.
 *
 * @module
 */

import { type GateRate, nextTurn } from "./gate.ts";

/** The limits of each key. */
export interface GateLimits {
  /** `undefined`: any rate. */
  readonly pace: GateRate | undefined;
  /** How many handlers may run at a time. `undefined`: any number. */
  readonly concurrency: number | undefined;
}

/** The stored gate of one key. Its times are in ms since the epoch. */
export interface Gate {
  /** As in `nextTurn`, for what has passed. */
  restedAt: number;
  /** As in `nextTurn`, for what has passed or has booked a turn. */
  bookedUntil: number;
  /** When the lease of each running handler ends, by a random id. */
  leases: Record<string, number>;
  /** When the last of the events comes again that have found all leases taken. */
  lastReturn: number;
  /** How long a handler usually runs, in ms. @default {none has ended yet} */
  duration?: number;
}

/** A call or an event at a gate. */
export interface Arrival {
  /** The id for its lease. */
  readonly id: string;
  /** Whether it comes again at the time that it is told, as an event does. */
  readonly waits: boolean;
  /** The turn that it has booked, which has come. @default {it has booked none} */
  readonly booked?: number | undefined;
}

/** Why an arrival may not pass. */
export interface Refusal {
  /** The limit that is reached. */
  readonly by: "rate" | "concurrency";
  /** When to come again, in ms since the epoch. */
  readonly until: number;
}

/** How long a handler counts as running unless its node renews the lease, in ms. */
export const LEASE = 30_000;
/** How late a broker may deliver an event that still counts as on time: in ms, or as a share of the time between turns. */
const TOLERANCE = { least: 250, share: 0.1 } as const;
/** Time between the returns of two events that wait for a lease, in ms. */
const SPACING = { least: 10, unknown: 100, most: 1_000 } as const;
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

/** Changes a gate for an arrival. Returns `undefined` if the arrival has passed. */
export function admit(
  gate: Gate,
  arrival: Arrival,
  { pace, concurrency, now }: GateLimits & { readonly now: number },
): Refusal | undefined {
  const counted = pace && countTurn(gate, arrival, { pace, now });
  if (counted !== undefined && "until" in counted) return counted;
  if (concurrency !== undefined) {
    gate.leases = Object.fromEntries(Object.entries(gate.leases).filter(([, end]) => end > now));
    if (Object.keys(gate.leases).length >= concurrency) {
      const spacing = spacingOf(gate, concurrency);
      if (!arrival.waits) return { by: "concurrency", until: now + spacing };
      gate.lastReturn = Math.max(gate.lastReturn, now) + spacing;
      return { by: "concurrency", until: gate.lastReturn };
    }
    gate.leases[arrival.id] = now + LEASE;
  }
  Object.assign(gate, counted);
  return undefined;
}

/** Gives back the turn of an event that has passed, but whose handler has not run. */
export function giveBack(gate: Gate, { rate }: GateRate): void {
  gate.restedAt -= 1_000 / rate;
  gate.bookedUntil -= 1_000 / rate;
}

/** Ends the lease of a handler that has run for `ms`. */
export function release(gate: Gate, id: string, ms: number): void {
  delete gate.leases[id];
  const usual = gate.duration ?? ms;
  // One handler that hangs must not spread a whole backlog over hours.
  const sample = Math.min(ms, SAMPLE.most * Math.max(usual, SPACING.least));
  gate.duration = usual + SAMPLE.weight * (sample - usual);
}

/** Returns what to store if the arrival passes now. If the rate forbids that, an event books the next free turn. */
function countTurn(
  gate: Gate,
  { waits, booked }: Arrival,
  { pace, now }: { readonly pace: GateRate; readonly now: number },
): Partial<Gate> | Refusal {
  if (booked !== undefined) {
    // Without a tolerance, each event that is a little late would cost the next event its turn.
    const tolerance = Math.floor(Math.max(TOLERANCE.least, TOLERANCE.share * 1_000 / pace.rate));
    const { at, restedAt } = nextTurn(gate.restedAt, pace, now - booked <= tolerance ? now - tolerance : now);
    if (at <= now) return { restedAt };
  }
  const { at, restedAt: bookedUntil } = nextTurn(Math.max(gate.restedAt, gate.bookedUntil), pace, now);
  if (at <= now) return { restedAt: nextTurn(gate.restedAt, pace, now).restedAt, bookedUntil };
  if (waits) gate.bookedUntil = bookedUntil;
  return { by: "rate", until: at };
}

/** Nobody knows when a lease will end. So the events of a key return one after another, however many wait. */
function spacingOf({ duration }: Gate, concurrency: number): number {
  if (duration === undefined) return SPACING.unknown;
  const spacing = Math.ceil(duration / concurrency / RETURNS_PER_LEASE);
  return Math.min(SPACING.most, Math.max(SPACING.least, spacing));
}
