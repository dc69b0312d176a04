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

/** How long turns may follow each other without a pause, in ms. A request needs two or three polls. */
const LONGEST_CHAIN = 10;
/**
 * Number of empty turns in a pause: the `event_interval` that Deno gives to tokio. They take about 0.2 ms. A timer would take
 * 2 ms, and makes Deno poll only if no other timer is due.
 */
const EMPTY_TURNS = 61;
/** Longest pause, in ms. Timers and sockets may fill its turns with work. */
const LONGEST_PAUSE = 5;
/** Least time between the end of a chain and the search for the next chain, in ms. Each search costs a further turn. */
const SEARCH_INTERVAL = 2;

/**
 * Creates an `endOfTurn` that pauses a long chain of turns until Deno has polled its sockets. Callbacks keep their order and
 * their async context. A process needs a single such function, because a pause must hold back all chains.
 *
 * No pause begins while other code waits for a `setImmediate`. That code may count turns, as tests do, and expects that
 * earlier callbacks run before its own.
 */
export function createEndOfTurn(clock: Pick<Clock, "now">): Platform["endOfTurn"] {
  let isInChain = false;
  let nextSearch = -Infinity;
  /** Number of the chain's callbacks that are scheduled and have not run. */
  let scheduled = 0;
  /** During a pause: the functions that schedule the held callbacks again. */
  let held: (() => void)[] | undefined;

  function beginChain(): void {
    isInChain = true;
    setImmediate(followChain, clock.now() + LONGEST_CHAIN);
  }

  /** Runs in each turn of a chain. */
  function followChain(pauseAt: number): void {
    const now = clock.now();
    if (scheduled === 0) {
      isInChain = false;
      nextSearch = now + SEARCH_INTERVAL;
    } else if (now < pauseAt) {
      setImmediate(followChain, pauseAt);
    } else if (countImmediates() !== scheduled) {
      beginChain();
    } else {
      held = [];
      setImmediate(pause, EMPTY_TURNS - 1, clock.now() + LONGEST_PAUSE);
    }
  }

  function pause(turns: number, deadline: number): void {
    if (turns > 0 && clock.now() < deadline) return void setImmediate(pause, turns - 1, deadline);
    const due = held!;
    held = undefined;
    beginChain();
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
    if (!isInChain && clock.now() >= nextSearch) beginChain();
    if (!isInChain) setImmediate(callback as Callback, ...args);
    // A callback must not pass those that are scheduled and will be held.
    else if (held === undefined || scheduled > 0) schedule(callback as Callback, args);
    else hold(callback as Callback, args);
  };
}

type Callback = (...args: readonly unknown[]) => void;

/**
 * Counts the callbacks of `setImmediate` that have not begun. This takes time for each timer and socket of the process. Before
 * Deno 2.9.2, the result is 0, so no pause begins. Deno 2.5 lacks the function, and polls in each turn.
 */
function countImmediates(): number {
  return process.getActiveResourcesInfo?.().filter((type) => type === "Immediate").length ?? 0;
}
