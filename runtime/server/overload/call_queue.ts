/**
 * Keeps a node useful when more calls arrive than its thread can handle.
 *
 * A node that starts each call as soon as it reads it leaves the other calls in the buffers of its sockets. It cannot
 * see how long they wait there, and ends up working only for callers that have disconnected. So when the event loop is
 * late, the node keeps reading, and the calls wait in this queue, where their deadlines and cancellations are known.
 *
 * A call whose caller has canceled it or disconnected is an orphan. An orphan runs when no other call waits. Unless the
 * method is read-only, it also runs before a later call of the same method on its connection (`call_order.ts`). So a
 * burst loses no call, and a sustained overload spends no time on orphans.
 *
 * `slices.ts` decides when handlers get the thread. `waiting_calls.ts` decides which calls are refused. `pacer.ts`
 * decides how fast calls start if they do their work after I/O. `tuning.ts` has the constants for all three.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { captureContext, clockInContext } from "../../base/system/async_context.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Platform } from "../../base/system/platform.ts";
import { LinkedList } from "../../base/util/linked_list.ts";
import { CallOrder } from "./call_order.ts";
import { type LoopSample, LoopWatch } from "./loop_watch.ts";
import { Pacer, type QueuedMethod } from "./pacer.ts";
import { type SlicedWork, Slices } from "./slices.ts";
import {
  CALL_OVERHEAD_BYTES,
  FULL_SWEEP_INTERVAL,
  LOOP_SAMPLING_DURATION,
  MAX_WAITING_BYTES,
} from "./tuning.ts";
import {
  endErrorOf,
  mayRunAsOrphan,
  type QueuedCall,
  type WaitingCall,
  WaitingCalls,
} from "./waiting_calls.ts";

/** Options of a {@link CallQueue}. */
export interface CallQueueOptions {
  /** Clock. */
  readonly clock: Clock;
  /** Schedules tasks on the event loop, and captures async contexts. */
  readonly platform: Pick<Platform, "endOfTurn" | "captureContext">;
}

/** The queue's state for one method. */
interface Lane {
  readonly waiting: WaitingCalls;
  readonly orphans: LinkedList<WaitingCall>;
  /** Keeps the calls of each connection in order; `undefined` if the method is read-only. */
  readonly order: CallOrder | undefined;
  readonly pacer: Pacer;
  /** How much thread time the method's calls have used, in ms. Only the differences between methods matter. */
  usedThreadTime: number;
}

/** The calls of a node that wait for its thread. */
export class CallQueue implements SlicedWork {
  /** Number of waiting calls, including orphans (calls whose caller has gone). */
  size = 0;
  /** Number of calls that have ever waited. */
  added = 0;
  readonly #clock: Clock;
  readonly #platform: CallQueueOptions["platform"];
  readonly #loopWatch: LoopWatch<Lane>;
  readonly #slices: Slices;
  readonly #lanesByMethod = new Map<QueuedMethod, Lane>();
  /** The lanes that have waiting calls other than orphans. */
  readonly #lanesWithCalls = new Set<Lane>();
  /** The lanes that have orphans. */
  readonly #lanesWithOrphans = new Set<Lane>();
  /** The time at which all orphans are dropped, and after which no call becomes an orphan. */
  #orphanDeadline = Infinity;
  #waitingBytes = 0;
  /**
   * Whether methods get equal shares of the thread. This begins when a call is refused or paced. Until then, calls
   * start in the order of their arrival.
   */
  #sharesThreadFairly = false;
  /** The lane that was served last. */
  #lastServedLane: Lane | undefined;
  /** Whether a handler has just been started and has not yet yielded the thread. */
  #isStarting = false;
  #lastFullSweepAt = -Infinity;
  #lastArrivalAt = -Infinity;
  #isClosed = false;
  /** The pending promises of `caughtUp`. Each resolves when all calls up to its sequence number have left the queue. */
  readonly #catchUpWaiters: { readonly number: number; readonly reached: () => void }[] = [];

  constructor(options: CallQueueOptions) {
    this.#clock = options.clock;
    this.#platform = options.platform;
    this.#loopWatch = new LoopWatch(clockInContext(options), (sample) => this.#passSampleToPacers(sample));
    this.#slices = new Slices(this, options);
  }

  /**
   * Starts a call at once if the thread keeps up, and later otherwise.
   *
   * @param proceed Starts the handler, or gets the error with which the call must end. It is called once, in the async
   * context of this call, and must not throw.
   */
  submit(call: QueuedCall, method: QueuedMethod, proceed: WaitingCall["proceed"]): void {
    if (this.#isClosed) return proceed();
    const lane = this.#lanesByMethod.get(method) ?? this.#addLane(method);
    const now = this.#lastArrivalAt = this.#clock.now();
    const mustWait = this.#slices.arrived(now, this.#loopWatch.delay(now)) || lane.waiting.isOverloaded;
    lane.pacer.arrived(call.head.timeout);
    // Start the call of a pipelining caller at once if it has no deadline. Queuing could cost that caller its
    // connection, and its further calls can wait in the socket instead.
    const mayStart = (this.size === 0 && !mustWait) ||
      (call.peer?.mayPipeline && call.deadline === undefined);
    if (mayStart && lane.pacer.isWithinBatch) {
      this.#startAtOnce(now, proceed);
      return lane.pacer.started(now);
    }
    const inContext = captureContext(this.#platform);
    this.#add(lane, {
      call,
      arrived: call.arrived ?? now,
      number: ++this.added,
      bytes: CALL_OVERHEAD_BYTES + inputSizeOf(call),
      proceed: (refusal) => inContext(proceed, refusal),
      queueLink: undefined,
      isOrphan: false,
      connectionOrderLink: undefined,
    });
  }

  /** Reports that a handler has ended. */
  ended(method: QueuedMethod): void {
    const lane = this.#lanesByMethod.get(method);
    if (lane === undefined) return;
    lane.pacer.ended();
    // Skip the measurement if the handler ends right after its start, because reading the clock is a noticeable part of
    // a quick call.
    if (this.#isStarting) return;
    this.#loopWatch.ended(lane, this.#clock.now());
    this.#slices.wake();
  }

  /**
   * Resolves when each call that is waiting now has started or has been refused. It is meant for shutdown: afterwards,
   * no orphans are kept.
   *
   * @param orphanTimeout How long orphans may still start, in ms. This time ends early if a call that arrived later is
   *   refused or becomes an orphan.
   */
  caughtUp(orphanTimeout = 0): Promise<void> {
    this.#orphanDeadline = this.#clock.now() + orphanTimeout;
    return new Promise((reached) => {
      this.#catchUpWaiters.push({ number: this.added, reached });
      this.#resolveCatchUpWaiters();
    });
  }

  /** Refuses the waiting calls, so that their callers can try another node. */
  close(): void {
    this.#isClosed = true;
    this.#loopWatch.stop();
    const stoppedError = new MuonError("unavailable", "The service stops", {
      id: "muon.server",
      notProcessed: true,
    });
    this.#orphanDeadline = -Infinity;
    for (const lane of this.#lanesWithCalls) lane.waiting.refuseAll(stoppedError);
    this.#sweepOrphans(this.#clock.now(), "all");
  }

  prepare(now: number): void {
    this.#loopWatch.catchUp(now);
    const isFullSweep = now - this.#lastFullSweepAt >= FULL_SWEEP_INTERVAL;
    if (isFullSweep) this.#lastFullSweepAt = now;
    for (const { waiting, pacer } of this.#lanesWithCalls) {
      waiting.sweep(now, isFullSweep ? "all" : "oldest");
      if (waiting.size > 0 && pacer.review(now, waiting.size)) this.#sharesThreadFairly = true;
    }
    this.#sweepOrphans(now, isFullSweep ? "all" : "oldest");
  }

  next(now: number): boolean {
    if (this.#lanesWithCalls.size === 0) return this.#startNextOrphan(now);
    const lane = this.#sharesThreadFairly ? this.#leastServedLane(now) : this.#oldestOrUrgentLane(now);
    if (lane === undefined || !lane.pacer.admits(now)) return false;
    this.#lastServedLane = lane;
    this.#isStarting = true;
    const { waiting, orphans, order } = lane;
    const dueCall = waiting.nextToStart();
    const callToStart = order?.chooseCallToStart(dueCall, { orphans, isOverloaded: waiting.isOverloaded }) ??
      dueCall;
    if (callToStart.isOrphan) {
      // An orphan runs in place of the due call, which keeps its position. Let the newest call and other methods go
      // next, so that the due call does not hold up other connections and methods.
      if (dueCall === waiting.oldest) waiting.overtake();
      this.#sharesThreadFairly = true;
      this.#releaseOrphan(lane, callToStart, this.#mayKeepAsOrphan(callToStart, now));
    } else {
      waiting.release(callToStart, now);
    }
    return true;
  }

  returned(began: number, now: number): void {
    this.#isStarting = false;
    this.#loopWatch.excludePeriod(began, now);
    this.#lastServedLane!.waiting.returned(began, now);
    if (this.#sharesThreadFairly) this.#lastServedLane!.usedThreadTime += now - began;
  }

  #addLane(method: QueuedMethod): Lane {
    const lane: Lane = {
      waiting: new WaitingCalls((waiting, refusal) => this.#releaseWaitingCall(lane, waiting, refusal)),
      orphans: new LinkedList(),
      order: method.readOnly ? undefined : new CallOrder(),
      pacer: new Pacer(method),
      usedThreadTime: 0,
    };
    this.#lanesByMethod.set(method, lane);
    return lane;
  }

  #add(lane: Lane, waiting: WaitingCall): void {
    // Raise the thread time of a method that was idle to that of the lane served last, so that it builds up no credit
    // while it has no calls.
    if (!this.#lanesWithCalls.has(lane)) {
      lane.usedThreadTime = Math.max(lane.usedThreadTime, this.#lastServedLane?.usedThreadTime ?? 0);
    }
    this.#lanesWithCalls.add(lane);
    const arrivedAt = this.#clock.now();
    lane.waiting.add(waiting, arrivedAt);
    lane.order?.add(waiting, arrivedAt);
    this.size++;
    this.#waitingBytes += waiting.bytes;
    // Over the memory limit, drop orphans or run the oldest calls at once. Running handlers here keeps the node from
    // reading, so the transport's flow control slows the callers down.
    while (this.#waitingBytes > MAX_WAITING_BYTES) {
      const now = this.#clock.now();
      const orphanLane = this.#laneOfOldestOrphan();
      if (orphanLane !== undefined) this.#releaseOrphan(orphanLane, orphanLane.orphans.first!.value, false);
      else this.#startAtOnce(now, () => this.#laneOfOldestCall()!.waiting.releaseOldest(now));
    }
    this.#slices.wake();
  }

  #releaseWaitingCall(lane: Lane, waiting: WaitingCall, refusal: MuonError | undefined): void {
    if (lane.waiting.size === 0) this.#lanesWithCalls.delete(lane);
    this.#sharesThreadFairly = this.#lanesWithCalls.size > 0 &&
      (this.#sharesThreadFairly || refusal !== undefined);
    if (refusal === undefined) return this.#startOrRefuseCall(lane, waiting, undefined);
    // Drop all orphans if a call that arrived after the shutdown began is refused. The overload then continues, so the
    // orphans would never get to run.
    if (waiting.number > (this.#catchUpWaiters[0]?.number ?? Infinity)) this.#orphanDeadline = -Infinity;
    if (!this.#mayKeepAsOrphan(waiting, this.#clock.now())) {
      return this.#startOrRefuseCall(lane, waiting, refusal);
    }
    waiting.queueLink = lane.orphans.add(waiting);
    waiting.isOrphan = true;
    this.#lanesWithOrphans.add(lane);
  }

  #startOrRefuseCall(lane: Lane, waiting: WaitingCall, refusal: MuonError | undefined): void {
    this.#waitingBytes -= waiting.bytes;
    this.size--;
    lane.order?.delete(waiting, refusal === undefined);
    waiting.proceed(refusal);
    if (refusal === undefined) lane.pacer.started(this.#clock.now());
    this.#resolveCatchUpWaiters();
  }

  #resolveCatchUpWaiters(): void {
    if (this.#catchUpWaiters.length === 0) return;
    const oldestCallNumber = Math.min(
      this.#laneOfOldestCall()?.waiting.oldest?.number ?? Infinity,
      this.#laneOfOldestOrphan()?.orphans.first?.value.number ?? Infinity,
    );
    while (this.#catchUpWaiters.length > 0 && this.#catchUpWaiters[0]!.number < oldestCallNumber) {
      this.#orphanDeadline = -Infinity;
      this.#catchUpWaiters.shift()!.reached();
    }
  }

  /** Whether a call that was removed from the waiting calls may stay in the queue as an orphan. */
  #mayKeepAsOrphan({ call }: WaitingCall, now: number): boolean {
    return now < this.#orphanDeadline && mayRunAsOrphan(call, now);
  }

  #startNextOrphan(now: number): boolean {
    const lane = this.#laneOfOldestOrphan();
    if (lane === undefined) return false;
    // Pace orphans too, so that their work after I/O does not block the event loop for calls that arrive in the
    // meantime.
    lane.pacer.review(now, lane.orphans.size);
    if (!lane.pacer.admits(now) || !lane.pacer.isWithinBatch) return false;
    this.#lastServedLane = lane;
    this.#isStarting = true;
    // Start the oldest call of the orphan's connection, because calls need not be canceled in the order in which they
    // were sent.
    const oldestOrphan = lane.orphans.first!.value;
    const orphan = lane.order?.firstBefore(oldestOrphan) ?? oldestOrphan;
    this.#releaseOrphan(lane, orphan, this.#mayKeepAsOrphan(orphan, now));
    return true;
  }

  /**
   * Drops the orphans that must not run. With `oldest`, the scan of each method stops at the first orphan that may
   * still run.
   */
  #sweepOrphans(now: number, scope: "all" | "oldest"): void {
    for (const lane of this.#lanesWithOrphans) {
      for (let listNode = lane.orphans.first; listNode !== undefined;) {
        const { next } = listNode;
        if (!this.#mayKeepAsOrphan(listNode.value, now)) this.#releaseOrphan(lane, listNode.value, false);
        else if (scope === "oldest") break;
        // Restart from the first orphan if `next` is no longer in the list. Ending an orphan may let its connection
        // submit another call, which can evict orphans, starting with the oldest.
        listNode = next === undefined || next.previous !== undefined ? next : lane.orphans.first;
      }
    }
  }

  #releaseOrphan(lane: Lane, orphan: WaitingCall, shouldRun: boolean): void {
    lane.orphans.delete(orphan.queueLink!);
    if (lane.orphans.size === 0) this.#lanesWithOrphans.delete(lane);
    this.#startOrRefuseCall(lane, orphan, shouldRun ? undefined : endErrorOf(orphan.call));
  }

  /** Returns the lane of the orphan that has waited longest. */
  #laneOfOldestOrphan(): Lane | undefined {
    let oldestLane: Lane | undefined;
    for (const lane of this.#lanesWithOrphans) {
      const { number } = lane.orphans.first!.value;
      if (oldestLane === undefined || number < oldestLane.orphans.first!.value.number) oldestLane = lane;
    }
    return oldestLane;
  }

  /**
   * Starts a call at once, outside a time slice. The pacers ignore the time that this takes, because they limit only
   * work after I/O.
   */
  #startAtOnce(now: number, start: () => void): void {
    const wasStarting = this.#isStarting;
    this.#isStarting = true;
    try {
      start();
    } finally {
      this.#isStarting = wasStarting;
    }
    if (!wasStarting) this.#loopWatch.excludePeriod(now, this.#clock.now());
  }

  /** Passes a sample of the event loop to the pacers. Returns whether the event loop should still be monitored. */
  #passSampleToPacers(sample: LoopSample<Lane>): boolean {
    let isRunning = false;
    for (const [method, lane] of this.#lanesByMethod) {
      const { size, isOverloaded } = lane.waiting;
      lane.pacer.observe(sample(lane), { size: size + lane.orphans.size, isOverloaded });
      isRunning ||= method.inflight > 0;
    }
    this.#slices.wake();
    return this.size > 0 || (isRunning && this.#clock.now() - this.#lastArrivalAt < LOOP_SAMPLING_DURATION);
  }

  /** Among the lanes whose calls may start, returns the lane that has used the least thread time. */
  #leastServedLane(now: number): Lane | undefined {
    let bestLane: Lane | undefined;
    for (const lane of this.#lanesWithCalls) {
      if (
        lane.pacer.admits(now) && (bestLane === undefined || lane.usedThreadTime < bestLane.usedThreadTime)
      ) {
        bestLane = lane;
      }
    }
    return bestLane;
  }

  /** Returns the lane of the call that has waited longest, unless a call with an earlier deadline is running out of time. */
  #oldestOrUrgentLane(now: number): Lane | undefined {
    let chosenLane = this.#laneOfOldestCall();
    for (const lane of this.#lanesWithCalls) {
      if (lane.waiting.deadline < chosenLane!.waiting.deadline && lane.waiting.isUrgent(now)) {
        chosenLane = lane;
      }
    }
    return chosenLane;
  }

  /** Returns the lane of the call that has waited longest. */
  #laneOfOldestCall(): Lane | undefined {
    let oldestLane: Lane | undefined;
    for (const lane of this.#lanesWithCalls) {
      if (oldestLane === undefined || lane.waiting.oldest!.number < oldestLane.waiting.oldest!.number) {
        oldestLane = lane;
      }
    }
    return oldestLane;
  }
}

/**
 * Estimates the size of a call's input, in bytes. For an HTTP call with fields it does not read `body`, because that
 * would encode the fields.
 */
function inputSizeOf(call: QueuedCall & { readonly fields?: object | undefined }): number {
  const { fields } = call;
  if (fields === undefined) return call.body?.length ?? 0;
  let size = 0;
  for (const name in fields) size += name.length + String(Reflect.get(fields, name)).length;
  return size;
}
