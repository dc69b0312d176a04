/**
 * Runs callbacks at the end of a turn (one tick) of Deno's event loop. In a chain of turns that each have a
 * `setImmediate`, Deno polls its sockets only in every 61st turn. So work that never waits for I/O, such as a backlog
 * in SQLite, would delay each request by 61 turns of that work.
 *
 * @module
 */

import process from "node:process";
import { setImmediate } from "node:timers";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { Platform } from "../../runtime/base/system/platform.ts";
import { captureContext } from "./async_context.ts";

/** A chain of event loop turns is measured in stretches of this length, in ms. A backlog is paused after each stretch. */
const STRETCH_DURATION = 10;
/**
 * The number of empty event loop turns that make Deno poll its sockets once: the `event_interval` that Deno gives to
 * tokio. These turns take about 0.2 ms. A timer would take 2 ms, and makes Deno poll only if no other timer is due.
 */
const EMPTY_TURNS_PER_POLL = 61;
/** The maximum number of socket polls that Deno needs to serve one request. */
const MAX_POLLS_PER_REQUEST = 3;
/**
 * The maximum length of a pause, in ms. The limit is needed because timers and sockets may fill the turns of the pause
 * with work.
 */
const LONGEST_PAUSE = 5;
/**
 * The minimum time from the end of a chain of turns until muon looks for the next chain, in ms. Each search costs an
 * extra turn of the event loop.
 */
const CHAIN_SEARCH_INTERVAL = 2;
/**
 * A stretch of {@link STRETCH_DURATION} ms counts as slow if it has fewer event loop turns than this. With more turns,
 * Deno polls its sockets often enough by itself.
 */
const SLOW_STRETCH_TURNS = 30;
/**
 * The number of slow stretches in a row after which a chain of turns counts as a backlog. One would be too few, because
 * a stall of the machine causes one slow stretch.
 */
const SLOW_STRETCHES_FOR_BACKLOG = 2;
/**
 * Like {@link SLOW_STRETCHES_FOR_BACKLOG}, but for a process without an open port. That process is often a test, whose
 * set-up may be slow.
 */
const SLOW_STRETCHES_FOR_BACKLOG_WITHOUT_PORT = 5;
/**
 * While a port is open, a chain continues through at most this many turns in a row that have no callback. Such gaps
 * occur when a handler awaits `setImmediate`.
 */
const MAX_IDLE_TURNS = 3;

/**
 * Creates an `endOfTurn` that pauses a long chain of turns until Deno has polled its sockets. Callbacks keep their order and
 * their async context. A process needs a single such function, because a pause must hold back all chains.
 *
 * Only a backlog is paused, because other code, such as a test, may count turns with `setImmediate` and expect earlier
 * callbacks to run first. Without an open port, a chain never counts as a backlog while other code has a pending
 * `setImmediate`. With an open port that exception does not apply: it would delay requests, because handlers and their
 * loggers call `setImmediate`, too.
 *
 * @param isListening Returns whether a port is open, so that requests may be waiting.
 */
export function createEndOfTurn(
  clock: Pick<Clock, "now">,
  isListening: () => boolean,
): Platform["endOfTurn"] {
  let isInChain = false;
  let nextChainSearchAt = -Infinity;
  /** How many of the chain's latest stretches in a row were slow. */
  let slowStretches = 0;
  /** How many of the chain's latest turns in a row had no callback. */
  let idleTurns = 0;
  /** Number of the chain's callbacks that are scheduled and have not run. */
  let scheduledCount = 0;
  /** During a pause: the functions that schedule the held callbacks again. */
  let heldCallbacks: (() => void)[] | undefined;

  function beginStretch(): void {
    isInChain = true;
    setImmediate(followChain, clock.now() + STRETCH_DURATION, 1);
  }

  /** Runs in each turn of a chain. `turns` counts the turns of the current stretch. */
  function followChain(pauseAt: number, turns: number): void {
    const now = clock.now();
    idleTurns = scheduledCount === 0 ? idleTurns + 1 : 0;
    if (idleTurns > (isListening() ? MAX_IDLE_TURNS : 0)) {
      isInChain = false;
      slowStretches = idleTurns = 0;
      nextChainSearchAt = now + CHAIN_SEARCH_INTERVAL;
    } else if (now < pauseAt || idleTurns > 0) {
      setImmediate(followChain, pauseAt, turns + 1);
    } else {
      endStretch(turns);
    }
  }

  function endStretch(turns: number): void {
    const hasPort = isListening();
    const isSlow = turns < SLOW_STRETCH_TURNS && (hasPort || countImmediates() === scheduledCount);
    slowStretches = isSlow ? slowStretches + 1 : 0;
    const stretchesForBacklog = hasPort
      ? SLOW_STRETCHES_FOR_BACKLOG
      : SLOW_STRETCHES_FOR_BACKLOG_WITHOUT_PORT;
    if (slowStretches < stretchesForBacklog) return beginStretch();
    // Make the first pause long enough to serve whole requests, because they may have waited since the backlog began.
    const pollCount = slowStretches === stretchesForBacklog ? MAX_POLLS_PER_REQUEST : 1;
    heldCallbacks = [];
    setImmediate(pause, pollCount * EMPTY_TURNS_PER_POLL - 1, clock.now() + LONGEST_PAUSE);
  }

  function pause(turns: number, deadline: number): void {
    if (turns > 0 && clock.now() < deadline) return void setImmediate(pause, turns - 1, deadline);
    const dueCallbacks = heldCallbacks!;
    heldCallbacks = undefined;
    beginStretch();
    for (const scheduleAgain of dueCallbacks) scheduleAgain();
  }

  function scheduleCallback(callback: Callback, args: readonly unknown[]): void {
    scheduledCount++;
    setImmediate(run, callback, args);
  }

  function run(callback: Callback, args: readonly unknown[]): void {
    scheduledCount--;
    if (heldCallbacks === undefined) callback(...args);
    else holdCallback(callback, args);
  }

  function holdCallback(callback: Callback, args: readonly unknown[]): void {
    const runInContext = captureContext();
    heldCallbacks!.push(() => runInContext(scheduleCallback, callback, args));
  }

  return (callback, ...args) => {
    if (!isInChain && clock.now() >= nextChainSearchAt) beginStretch();
    if (!isInChain) setImmediate(callback as Callback, ...args);
    // During a pause, keep the order: a new callback must not overtake the callbacks that are already scheduled and
    // will be held back.
    else if (heldCallbacks === undefined || scheduledCount > 0) scheduleCallback(callback as Callback, args);
    else holdCallback(callback as Callback, args);
  };
}

type Callback = (...args: readonly unknown[]) => void;

/**
 * Counts the pending `setImmediate` callbacks. The cost grows with the number of timers and sockets in the process.
 * Before Deno 2.9.2, the result is always 0, so there are pauses only while a port is open. Deno 2.5 lacks
 * `getActiveResourcesInfo`, but polls its sockets in every turn.
 */
function countImmediates(): number {
  return process.getActiveResourcesInfo?.().filter((type) => type === "Immediate").length ?? 0;
}
