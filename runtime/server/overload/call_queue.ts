/**
 * Keeps a node useful when more calls arrive than its thread can handle.
 *
 * A node that starts each call as it reads it leaves the other calls in the buffers of its sockets. It cannot see how long
 * they wait there, and ends up working only for callers that have left. So when the event loop is late, the node goes on
 * reading, and the calls wait here, where their deadlines and cancellations are known.
 *
 * A call whose caller has left is an orphan. It runs when no other call waits, or before a later call of its method on its
 * connection (`call_order.ts`), unless the method is read-only. So a burst loses no call, and a lasting overload spends no
 * time on orphans.
 *
 * `slices.ts` decides when handlers have the thread, `waiting_calls.ts` which calls are refused, and `pacer.ts` how fast
 * calls start whose work comes after I/O. `tuning.ts` has their numbers.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import { captureContext, clockInContext } from "../../system/async_context.ts";
import type { Clock } from "../../system/clock.ts";
import type { Platform } from "../../system/platform.ts";
import { LinkedList } from "../../util/linked_list.ts";
import { CallOrder } from "./call_order.ts";
import { type LoopSample, LoopWatch } from "./loop_watch.ts";
import { Pacer, type QueuedMethod } from "./pacer.ts";
import { type SlicedWork, Slices } from "./slices.ts";
import { BYTES_OF_CALL, MAX_WAITING_BYTES, SWEEP, WATCH } from "./tuning.ts";
import { endingOf, mayRunLast, type QueuedCall, type WaitingCall, WaitingCalls } from "./waiting_calls.ts";

/** Options of a {@link CallQueue}. */
export interface CallQueueOptions {
  /** Clock. */
  readonly clock: Clock;
  /** The event loop, and the async contexts. */
  readonly platform: Pick<Platform, "endOfTurn" | "captureContext">;
}

/** What the queue keeps for one method. */
interface Lane {
  readonly waiting: WaitingCalls;
  readonly orphans: LinkedList<WaitingCall>;
  /** `undefined` if the method is read-only. */
  readonly order: CallOrder | undefined;
  readonly pacer: Pacer;
  /** How long its calls have had the thread, in ms. Only the differences between methods matter. */
  served: number;
}

/** The calls of a node that wait for its thread. */
export class CallQueue implements SlicedWork {
  /** Number of calls that wait, with the orphans. */
  size = 0;
  /** Number of calls that have ever waited. */
  added = 0;
  readonly #clock: Clock;
  readonly #platform: CallQueueOptions["platform"];
  readonly #watch: LoopWatch<Lane>;
  readonly #slices: Slices;
  readonly #lanes = new Map<QueuedMethod, Lane>();
  /** The lanes in which calls wait that are no orphans. */
  readonly #busy = new Set<Lane>();
  /** The lanes that have orphans. */
  readonly #orphaned = new Set<Lane>();
  /** When all orphans are dropped, and no further ones are kept. */
  #orphansEnd = Infinity;
  #bytes = 0;
  /** Whether methods get equal shares of the thread. Until a call is lost or paced, they start in their order. */
  #isSharing = false;
  /** The lane that was served last. */
  #last: Lane | undefined;
  /** Whether a handler has the thread since its start. */
  #isStarting = false;
  #swept = -Infinity;
  #lastArrival = -Infinity;
  #isClosed = false;
  /** What waits for the calls up to a number to leave the queue. */
  readonly #marks: { readonly number: number; readonly reached: () => void }[] = [];

  constructor(options: CallQueueOptions) {
    this.#clock = options.clock;
    this.#platform = options.platform;
    this.#watch = new LoopWatch(clockInContext(options), (sample) => this.#observe(sample));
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
    const lane = this.#lanes.get(method) ?? this.#addLane(method);
    const now = this.#lastArrival = this.#clock.now();
    const mustWait = this.#slices.arrived(now, this.#watch.delay(now)) || lane.waiting.isOverloaded;
    lane.pacer.arrived(call.head.timeout);
    // Waiting could cost a pipelining caller its connection. Without a deadline, its calls can wait in the socket instead.
    const mayStart = (this.size === 0 && !mustWait) ||
      (call.peer?.mayPipeline && call.deadline === undefined);
    if (mayStart && lane.pacer.isWithinBatch) {
      this.#atOnce(now, proceed);
      return lane.pacer.started(now);
    }
    const inContext = captureContext(this.#platform);
    this.#add(lane, {
      call,
      arrived: call.arrived ?? now,
      number: ++this.added,
      bytes: BYTES_OF_CALL + inputSizeOf(call),
      proceed: (refusal) => inContext(proceed, refusal),
      place: undefined,
      isOrphan: false,
      turn: undefined,
    });
  }

  /** Reports that a handler has ended. */
  ended(method: QueuedMethod): void {
    const lane = this.#lanes.get(method);
    if (lane === undefined) return;
    lane.pacer.ended();
    // Reading the clock is a noticeable part of a quick call.
    if (this.#isStarting) return;
    this.#watch.ended(lane, this.#clock.now());
    this.#slices.wake();
  }

  /**
   * Resolves when each call that waits now has started or is refused. It is for a stop: no orphans are kept after that.
   *
   * @param patience How long orphans may still start, in ms. That time also ends when a later call loses its place.
   */
  caughtUp(patience = 0): Promise<void> {
    this.#orphansEnd = this.#clock.now() + patience;
    return new Promise((reached) => {
      this.#marks.push({ number: this.added, reached });
      this.#passMarks();
    });
  }

  /** Refuses the waiting calls, so that their callers can try another node. */
  close(): void {
    this.#isClosed = true;
    this.#watch.stop();
    const stopped = new MuonError("unavailable", "The service stops", {
      id: "muon.server",
      notProcessed: true,
    });
    this.#orphansEnd = -Infinity;
    for (const lane of this.#busy) lane.waiting.refuseAll(stopped);
    this.#sweepOrphans(this.#clock.now(), "all");
  }

  prepare(now: number): void {
    this.#watch.catchUp(now);
    const isThorough = now - this.#swept >= SWEEP;
    if (isThorough) this.#swept = now;
    for (const { waiting, pacer } of this.#busy) {
      waiting.sweep(now, isThorough ? "all" : "oldest");
      if (waiting.size > 0 && pacer.review(now, waiting.size)) this.#isSharing = true;
    }
    this.#sweepOrphans(now, isThorough ? "all" : "oldest");
  }

  next(now: number): boolean {
    if (this.#busy.size === 0) return this.#nextOrphan(now);
    const lane = this.#isSharing ? this.#leastServed(now) : this.#firstOrUrgent(now);
    if (lane === undefined || !lane.pacer.admits(now)) return false;
    this.#last = lane;
    this.#isStarting = true;
    const { waiting, orphans, order } = lane;
    const due = waiting.nextTurn();
    const taker = order?.takerOf(due, { orphans, isOverloaded: waiting.isOverloaded }) ?? due;
    if (taker.isOrphan) {
      // The call behind the orphans keeps its place, and must not hold up other connections and methods.
      if (due === waiting.oldest) waiting.overtake();
      this.#isSharing = true;
      this.#releaseOrphan(lane, taker, this.#keeps(taker, now));
    } else {
      waiting.release(taker, now);
    }
    return true;
  }

  returned(began: number, now: number): void {
    this.#isStarting = false;
    this.#watch.excuse(began, now);
    this.#last!.waiting.returned(began, now);
    if (this.#isSharing) this.#last!.served += now - began;
  }

  #addLane(method: QueuedMethod): Lane {
    const lane: Lane = {
      waiting: new WaitingCalls((waiting, refusal) => this.#release(lane, waiting, refusal)),
      orphans: new LinkedList(),
      order: method.readOnly ? undefined : new CallOrder(),
      pacer: new Pacer(method),
      served: 0,
    };
    this.#lanes.set(method, lane);
    return lane;
  }

  #add(lane: Lane, waiting: WaitingCall): void {
    // A method saves up no time while it has no calls.
    if (!this.#busy.has(lane)) lane.served = Math.max(lane.served, this.#last?.served ?? 0);
    this.#busy.add(lane);
    const arrival = this.#clock.now();
    lane.waiting.add(waiting, arrival);
    lane.order?.add(waiting, arrival);
    this.size++;
    this.#bytes += waiting.bytes;
    // Running handlers here keeps the node from reading, so the transport's flow control slows the callers down.
    while (this.#bytes > MAX_WAITING_BYTES) {
      const now = this.#clock.now();
      const orphaned = this.#firstOrphaned();
      if (orphaned !== undefined) this.#releaseOrphan(orphaned, orphaned.orphans.first!.value, false);
      else this.#atOnce(now, () => this.#first()!.waiting.releaseOldest(now));
    }
    this.#slices.wake();
  }

  #release(lane: Lane, waiting: WaitingCall, refusal: MuonError | undefined): void {
    if (lane.waiting.size === 0) this.#busy.delete(lane);
    this.#isSharing = this.#busy.size > 0 && (this.#isSharing || refusal !== undefined);
    if (refusal === undefined) return this.#proceed(lane, waiting, undefined);
    // The overload goes on during a stop, so the orphans would not get their turn.
    if (waiting.number > (this.#marks[0]?.number ?? Infinity)) this.#orphansEnd = -Infinity;
    if (!this.#keeps(waiting, this.#clock.now())) return this.#proceed(lane, waiting, refusal);
    waiting.place = lane.orphans.add(waiting);
    waiting.isOrphan = true;
    this.#orphaned.add(lane);
  }

  #proceed(lane: Lane, waiting: WaitingCall, refusal: MuonError | undefined): void {
    this.#bytes -= waiting.bytes;
    this.size--;
    lane.order?.delete(waiting, refusal === undefined);
    waiting.proceed(refusal);
    if (refusal === undefined) lane.pacer.started(this.#clock.now());
    this.#passMarks();
  }

  #passMarks(): void {
    if (this.#marks.length === 0) return;
    const oldest = Math.min(
      this.#first()?.waiting.oldest?.number ?? Infinity,
      this.#firstOrphaned()?.orphans.first?.value.number ?? Infinity,
    );
    while (this.#marks.length > 0 && this.#marks[0]!.number < oldest) {
      this.#orphansEnd = -Infinity;
      this.#marks.shift()!.reached();
    }
  }

  /** Whether a call that has lost its place may wait as an orphan. */
  #keeps({ call }: WaitingCall, now: number): boolean {
    return now < this.#orphansEnd && mayRunLast(call, now);
  }

  #nextOrphan(now: number): boolean {
    const lane = this.#firstOrphaned();
    if (lane === undefined) return false;
    // Orphans whose work comes after I/O must not block the loop for the calls that arrive meanwhile.
    lane.pacer.review(now, lane.orphans.size);
    if (!lane.pacer.admits(now) || !lane.pacer.isWithinBatch) return false;
    this.#last = lane;
    this.#isStarting = true;
    // Callers need not leave in the order of their calls.
    const first = lane.orphans.first!.value;
    const orphan = lane.order?.firstBefore(first) ?? first;
    this.#releaseOrphan(lane, orphan, this.#keeps(orphan, now));
    return true;
  }

  /** Drops the orphans that must not run: all of them, or those that have waited longest. */
  #sweepOrphans(now: number, which: "all" | "oldest"): void {
    for (const lane of this.#orphaned) {
      for (let link = lane.orphans.first; link !== undefined;) {
        const { next } = link;
        if (!this.#keeps(link.value, now)) this.#releaseOrphan(lane, link.value, false);
        else if (which === "oldest") break;
        // Its connection may have passed on a call that has pushed the next orphans out, from the oldest on.
        link = next === undefined || next.previous !== undefined ? next : lane.orphans.first;
      }
    }
  }

  #releaseOrphan(lane: Lane, orphan: WaitingCall, runs: boolean): void {
    lane.orphans.delete(orphan.place!);
    if (lane.orphans.size === 0) this.#orphaned.delete(lane);
    this.#proceed(lane, orphan, runs ? undefined : endingOf(orphan.call));
  }

  /** Returns the lane of the orphan that has waited longest. */
  #firstOrphaned(): Lane | undefined {
    let first: Lane | undefined;
    for (const lane of this.#orphaned) {
      const { number } = lane.orphans.first!.value;
      if (first === undefined || number < first.orphans.first!.value.number) first = lane;
    }
    return first;
  }

  /** Starts a call outside of a slice. The pacers ignore its time, because they limit only work after I/O. */
  #atOnce(now: number, start: () => void): void {
    const outer = this.#isStarting;
    this.#isStarting = true;
    try {
      start();
    } finally {
      this.#isStarting = outer;
    }
    if (!outer) this.#watch.excuse(now, this.#clock.now());
  }

  /** Adapts the pacers. Returns whether the event loop is still of interest. */
  #observe(sample: LoopSample<Lane>): boolean {
    let isRunning = false;
    for (const [method, lane] of this.#lanes) {
      const { size, isOverloaded } = lane.waiting;
      lane.pacer.observe(sample(lane), { size: size + lane.orphans.size, isOverloaded });
      isRunning ||= method.inflight > 0;
    }
    this.#slices.wake();
    return this.size > 0 || (isRunning && this.#clock.now() - this.#lastArrival < WATCH);
  }

  /** Returns the lane that has had the least time, of those whose calls may start. */
  #leastServed(now: number): Lane | undefined {
    let least: Lane | undefined;
    for (const lane of this.#busy) {
      if (lane.pacer.admits(now) && (least === undefined || lane.served < least.served)) least = lane;
    }
    return least;
  }

  /** Returns the lane of the call that has waited longest, unless a call with an earlier deadline is running out of time. */
  #firstOrUrgent(now: number): Lane | undefined {
    let chosen = this.#first();
    for (const lane of this.#busy) {
      if (lane.waiting.deadline < chosen!.waiting.deadline && lane.waiting.isUrgent(now)) chosen = lane;
    }
    return chosen;
  }

  /** Returns the lane of the call that has waited longest. */
  #first(): Lane | undefined {
    let first: Lane | undefined;
    for (const lane of this.#busy) {
      if (first === undefined || lane.waiting.oldest!.number < first.waiting.oldest!.number) first = lane;
    }
    return first;
  }
}

/** Returns about how many bytes an input takes. Reading the body of an HTTP call would encode its fields. */
function inputSizeOf(call: QueuedCall & { readonly fields?: object | undefined }): number {
  const { fields } = call;
  if (fields === undefined) return call.body?.length ?? 0;
  let size = 0;
  for (const name in fields) size += name.length + String(Reflect.get(fields, name)).length;
  return size;
}
