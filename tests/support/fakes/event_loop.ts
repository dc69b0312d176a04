/**
 * A model of an event loop on which handlers take time, for tests of `CallQueue`. As on a real node, a call has arrived
 * only when the loop has read it, and a response leaves at the end of its turn.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { CallQueue } from "../../../runtime/server/overload/call_queue.ts";
import type { IncomingCall } from "../../../runtime/transport/transport.ts";

/** What a turn of the loop costs, and reading or refusing a call, in ms. */
const OVERHEAD = 0.01;

/** A call to send. All times are in ms. */
export interface Plan {
  /** When it is sent. */
  readonly at: number;
  readonly method?: string;
  /** Whether its method changes nothing. The first call of a method decides. @default {false} */
  readonly readOnly?: boolean;
  /** The name of its connection. @default {one of its own} */
  readonly connection?: string;
  /** The timeout that the node learns. */
  readonly timeout?: number;
  /** When the caller leaves, from `at`. @default {timeout} */
  readonly leavesAfter?: number;
  /** Whether the caller gives its deadline as the reason. @default {whether it leaves at its timeout} */
  readonly reportsDeadline?: boolean;
  readonly bytes?: number;
  /** Whether its input is a stream. */
  readonly streams?: boolean;
  /** When other calls of its connection begin to wait for it, from `at`. @default {never} */
  readonly inTheWayAfter?: number;
  /** How long its input waits at the sender, after the node has learnt of the call. */
  readonly upload?: number;
  /** The handler waits for `before` (0: for a microtask), holds the thread for `holds`, and waits for `after`. */
  readonly before?: number;
  readonly holds?: number;
  readonly after?: number;
}

/** What became of a call. */
export interface Result extends Plan {
  startedAt?: number;
  /** When its response or its refusal left the node. */
  endedAt?: number;
  refusal?: MuonError;
  isAnswered: boolean;
}

/** A node with a `CallQueue`, and its callers. */
export class ModelNode {
  now = 0;
  readonly queue: CallQueue;
  /** The calls, in the order in which their handlers started. */
  readonly started: Result[] = [];
  /** The turns that held the thread for 1 ms or more. */
  readonly turns: { at: number; took: number }[] = [];
  mostWaiting = 0;
  timersSet = 0;
  readonly #methods = new Map<string, { inflight: number }>();
  readonly #peers = new Map<string, object>();
  #timers: { at: number; run: () => void }[] = [];
  #socket: { at: number; run: () => void }[] = [];
  #immediates: (() => void)[] = [];
  #microtasks: (() => void)[] = [];
  #responses: Result[] = [];

  readonly #polling: {
    readonly readsPerTurn: number;
    readonly turnsPerPoll: number;
    readonly readCost: number;
  };
  #turnsSincePoll = 0;

  /**
   * @param options `queue: false` starts each call when it is read, for comparison. `readsPerTurn`: how many messages a
   * turn reads. `turnsPerPoll`: how rarely a loop that is never idle reads at all. `readCost`: the time of a message.
   */
  constructor({ queue = true, readsPerTurn = Infinity, turnsPerPoll = 1, readCost = 0 } = {}) {
    this.#polling = { readsPerTurn, turnsPerPoll, readCost };
    const clock = {
      now: () => this.now,
      wall: () => this.now,
      after: (ms: number, run: () => void) => (this.timersSet++, this.#after(ms, run)),
    };
    this.queue = new CallQueue({
      clock,
      platform: { endOfTurn: (run, ...args) => void this.#immediates.push(() => run(...args)) },
    });
    if (!queue) this.queue.close();
  }

  /** Runs other code of the program at a time. */
  at(time: number, run: () => void): void {
    this.#after(time - this.now, run);
  }

  /** Lets other code of the program hold the thread. */
  block(at: number, ms: number): void {
    this.at(at, () => this.now += ms);
  }

  /** Sends the calls, and runs the loop until nothing is left to do, or until a time. */
  run(plans: readonly Plan[], { until = 600_000 } = {}): Result[] {
    const results = plans.map((plan) => this.#send(plan));
    // The next message is the last one of the list.
    this.#socket.sort((a, b) => a.at - b.at).reverse();
    while (this.now < until && this.#turn());
    return results;
  }

  #after(ms: number, run: () => void) {
    const timer = { at: this.now + ms, run };
    this.#timers.push(timer);
    return { cancel: () => this.#timers = this.#timers.filter((other) => other !== timer) };
  }

  #send(plan: Plan): Result {
    const { at, method: endpoint = "work", timeout, leavesAfter = timeout, bytes = 0, upload = 0 } = plan;
    const result: Result = { ...plan, isAnswered: false };
    const method = this.#methods.get(endpoint) ?? { inflight: 0, readOnly: plan.readOnly };
    this.#methods.set(endpoint, method);
    const signal = { aborted: false, reason: undefined as MuonError | undefined };
    const body = plan.streams ? undefined : { length: bytes };
    const call = { head: { endpoint, timeout: timeout ?? 0 }, body, over: false, isInTheWay: false, signal };
    if (plan.connection !== undefined) {
      if (!this.#peers.has(plan.connection)) this.#peers.set(plan.connection, {});
      Object.assign(call, { peer: this.#peers.get(plan.connection) });
    }
    if (plan.inTheWayAfter !== undefined) this.at(at + plan.inTheWayAfter, () => call.isInTheWay = true);
    this.#socket.push({
      at: at + upload,
      run: () => {
        const arrived = upload > 0 ? at : this.now;
        Object.assign(call, { arrived, deadline: timeout && arrived + timeout });
        this.queue.submit(call as unknown as IncomingCall, method, (refusal) => {
          this.now += OVERHEAD;
          if (refusal === undefined) return this.#handle(result, method);
          result.refusal = refusal;
          this.#responses.push(result);
        });
        this.mostWaiting = Math.max(this.mostWaiting, this.queue.size);
      },
    });
    if (leavesAfter !== undefined) {
      this.#socket.push({
        at: at + leavesAfter,
        run: () => {
          signal.aborted = true;
          signal.reason = new MuonError(
            (plan.reportsDeadline ?? leavesAfter === timeout) ? "deadline_exceeded" : "canceled",
            "left",
          );
          // As over HTTP, a call without a timeout shows only in its signal that the caller has left.
          call.over = timeout !== undefined;
        },
      });
    }
    return result;
  }

  #handle(result: Result, method: { inflight: number }): void {
    const { before, holds = 0, after } = result;
    const wait = (ms: number | undefined, run: () => void) =>
      ms === undefined
        ? run()
        : ms === 0
        ? this.#microtasks.push(run)
        : ms < Infinity && this.#after(ms, run);
    result.startedAt = this.now;
    this.started.push(result);
    method.inflight++;
    wait(before, () => {
      this.now += holds;
      wait(after, () => {
        method.inflight--;
        this.queue.ended(method);
        this.#responses.push(result);
      });
    });
  }

  #task(run: () => void): void {
    run();
    while (this.#microtasks.length > 0) this.#microtasks.splice(0).forEach((microtask) => microtask());
  }

  #poll(): void {
    const { now } = this;
    this.#turnsSincePoll = 0;
    for (
      let read = 0;
      read < this.#polling.readsPerTurn && (this.#socket.at(-1)?.at ?? Infinity) <= now;
      read++
    ) {
      this.now += this.#polling.readCost;
      this.#socket.pop()!.run();
    }
  }

  /** Returns whether anything was left to do. */
  #turn(): boolean {
    const isIdle = this.#immediates.length === 0;
    if (isIdle) {
      const next = this.#timers.reduce(
        (first, { at }) => Math.min(first, at),
        this.#socket.at(-1)?.at ?? Infinity,
      );
      if (next === Infinity) return false;
      this.now = Math.max(this.now, next);
    }
    const began = this.now;
    const due = this.#timers.filter(({ at }) => at <= began).sort((a, b) => a.at - b.at);
    this.#timers = this.#timers.filter(({ at }) => at > began);
    for (const { run } of due) this.#task(run);
    if (isIdle || ++this.#turnsSincePoll >= this.#polling.turnsPerPoll) this.#task(() => this.#poll());
    for (const run of this.#immediates.splice(0)) this.#task(run);
    this.now += OVERHEAD;
    for (const result of this.#responses.splice(0)) {
      const { at, timeout = Infinity, leavesAfter = timeout, refusal } = result;
      result.endedAt = this.now;
      result.isAnswered = refusal === undefined && this.now <= at + leavesAfter;
    }
    if (this.now - began >= 1) this.turns.push({ at: began, took: this.now - began });
    return true;
  }
}

/** Returns calls that are sent at a steady rate. */
export function steady(
  { from = 0, until, every }: { from?: number; until: number; every: number },
  plan: Omit<Plan, "at">,
): Plan[] {
  return Array.from(
    { length: Math.round((until - from) / every) },
    (_, i) => ({ ...plan, at: from + i * every }),
  );
}

/** Returns calls that are sent at once. */
export function burst(count: number, plan: Plan): Plan[] {
  return Array.from({ length: count }, () => plan);
}
