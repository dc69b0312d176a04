/**
 * The end of the event loop's turn on Deno. While each turn has a `setImmediate`, Deno polls its sockets only in every 61st
 * turn. Work that never waits for I/O, such as a backlog in SQLite, would so delay each request by 61 of its turns.
 *
 * @module
 */

import process from "node:process";
import { setImmediate } from "node:timers";
import type { Clock } from "../../runtime/system/clock.ts";
import type { Platform } from "../../runtime/system/platform.ts";
import { captureContext } from "./async_context.ts";

/** Length of a stretch: how long the turns of a backlog may follow each other without a pause, in ms. */
const STRETCH = 10;
/**
 * Number of empty turns for one poll: the `event_interval` that Deno gives to tokio. They take about 0.2 ms. A timer would take
 * 2 ms, and makes Deno poll only if no other timer is due.
 */
const EMPTY_TURNS = 61;
/** Most polls that a request needs. */
const POLLS_OF_REQUEST = 3;
/** Longest pause, in ms. Timers and sockets may fill its turns with work. */
const LONGEST_PAUSE = 5;
/** Least time between the end of a chain and the search for the next chain, in ms. Each search costs a further turn. */
const SEARCH_INTERVAL = 2;
/** A stretch of {@link STRETCH} ms is slow if it has fewer turns. With more, Deno polls often enough by itself. */
const SLOW_STRETCH_TURNS = 30;
/** Number of slow stretches in a row that make a chain a backlog. A stall of the machine causes only one. */
const BACKLOG_STRETCHES = 2;
/** The same while no port is open. Such a process is often a test, whose set-up may be slow. */
const BACKLOG_STRETCHES_WITHOUT_PORT = 5;
/** Most turns in a row without a callback that a chain outlasts while a port is open. A handler may await `setImmediate`. */
const LONGEST_GAP = 3;

/**
 * Creates an `endOfTurn` that pauses a long chain of turns until Deno has polled its sockets. Callbacks keep their order and
 * their async context. A process needs a single such function, because a pause must hold back all chains.
 *
 * Only a backlog gets pauses, because other code may count turns with `setImmediate`, as tests do, and expects that earlier
 * callbacks run before its own. Without an open port, a chain is no backlog while such code waits. With an open port, that
 * rule would delay requests, because handlers and their loggers call `setImmediate`, too.
 *
 * @param isListening Tells whether a port is open, at which requests may wait.
 */
export function createEndOfTurn(
  clock: Pick<Clock, "now">,
  isListening: () => boolean,
): Platform["endOfTurn"] {
  let isInChain = false;
  let nextSearch = -Infinity;
  /** Number of the chain's latest stretches that were all slow. */
  let slowStretches = 0;
  /** Number of the chain's latest turns that all had no callback. */
  let gap = 0;
  /** Number of the chain's callbacks that are scheduled and have not run. */
  let scheduled = 0;
  /** During a pause: the functions that schedule the held callbacks again. */
  let held: (() => void)[] | undefined;

  function beginStretch(): void {
    isInChain = true;
    setImmediate(followChain, clock.now() + STRETCH, 1);
  }

  /** Runs in each turn of a chain. `turns` counts the turns of the current stretch. */
  function followChain(pauseAt: number, turns: number): void {
    const now = clock.now();
    gap = scheduled === 0 ? gap + 1 : 0;
    if (gap > (isListening() ? LONGEST_GAP : 0)) {
      isInChain = false;
      slowStretches = gap = 0;
      nextSearch = now + SEARCH_INTERVAL;
    } else if (now < pauseAt || gap > 0) {
      setImmediate(followChain, pauseAt, turns + 1);
    } else {
      endStretch(turns);
    }
  }

  function endStretch(turns: number): void {
    const hasPort = isListening();
    const isSlow = turns < SLOW_STRETCH_TURNS && (hasPort || countImmediates() === scheduled);
    slowStretches = isSlow ? slowStretches + 1 : 0;
    const needed = hasPort ? BACKLOG_STRETCHES : BACKLOG_STRETCHES_WITHOUT_PORT;
    if (slowStretches < needed) return beginStretch();
    // The first pause serves whole requests, because these may have waited since the backlog began.
    const polls = slowStretches === needed ? POLLS_OF_REQUEST : 1;
    held = [];
    setImmediate(pause, polls * EMPTY_TURNS - 1, clock.now() + LONGEST_PAUSE);
  }

  function pause(turns: number, deadline: number): void {
    if (turns > 0 && clock.now() < deadline) return void setImmediate(pause, turns - 1, deadline);
    const due = held!;
    held = undefined;
    beginStretch();
    for (const scheduleAgain of due) scheduleAgain();
  }

  function schedule(callback: Callback, args: readonly unknown[]): void {
    scheduled++;
    setImmediate(run, callback, args);
  }

  function run(callback: Callback, args: readonly unknown[]): void {
    scheduled--;
    if (held === undefined) callback(...args);
    else hold(callback, args);
  }

  function hold(callback: Callback, args: readonly unknown[]): void {
    const runInContext = captureContext();
    held!.push(() => runInContext(schedule, callback, args));
  }

  return (callback, ...args) => {
    if (!isInChain && clock.now() >= nextSearch) beginStretch();
    if (!isInChain) setImmediate(callback as Callback, ...args);
    // A callback must not pass those that are scheduled and will be held.
    else if (held === undefined || scheduled > 0) schedule(callback as Callback, args);
    else hold(callback as Callback, args);
  };
}

type Callback = (...args: readonly unknown[]) => void;

/**
 * Counts the callbacks of `setImmediate` that have not begun. This takes time for each timer and socket of the process. Before
 * Deno 2.9.2, the result is 0, so pauses need an open port. Deno 2.5 lacks the function, and polls in each turn.
 */
function countImmediates(): number {
  return process.getActiveResourcesInfo?.().filter((type) => type === "Immediate").length ?? 0;
}
