/**
 * The queue between a broker and a subscriber's handler: bounded, with retries and a graceful shutdown.
 *
 * @module
 */

import { MAX_DELAY, type Timer } from "../base/system/clock.ts";
import { redact } from "../base/log/redact.ts";
import { isError, messageOf, MuonError } from "../base/model/errors.ts";
import { retryPolicyOf } from "../base/model/policy.ts";
import { isPostponement, type Message, type QueueState, verdictOf } from "./broker.ts";
import { CrowdedRetries, isFullInbox } from "./internal/inbox_retries.ts";
import { retryDelay } from "./internal/delivery_policy.ts";
import { type Handed, type History, type InboxOptions, NEW } from "./internal/inbox_options.ts";
import { DeliveryQueue, maxRunningRetries } from "./internal/retry_share.ts";
import { InboxWarnings } from "./internal/inbox_warnings.ts";

export * from "./internal/inbox_options.ts";

export type { MemoryDeadLetters } from "./internal/dead_letters.ts";
export type { Handed, History } from "./internal/inbox_options.ts";

/** Default number of deliveries at the same time. */
export const CONCURRENCY = 64;

/** Why a delivery failed, and the delay in ms that the handler asked for. */
interface Failure {
  readonly reason: string;
  readonly wait?: number;
  /** Whether the delivery uses up an attempt. @default {true} */
  readonly counted?: boolean;
}

interface Entry {
  readonly message: Message;
  readonly tried: readonly string[];
  /** When it arrived, in ms since the epoch. */
  readonly time: number;
  /** Its last delivery failed for lack of room, while this inbox had a backlog. */
  crowded: boolean;
  /** Number of the next delivery, here or at another member. */
  attempt: number;
  /** Failed deliveries at this subscription. */
  failed: number;
  /** When it may be delivered again. */
  due: number;
  /** Why the last delivery failed. */
  reason: string | undefined;
  /** How often all other members were busy. */
  refused: number;
  /** It is being offered to other members, or is about to be. */
  leaving: boolean;
  /** It was handled, accepted by another member, or given up. */
  over: boolean;
}

/**
 * Delivers messages to one subscriber, `concurrency` at a time. Failed deliveries are retried after a back-off with
 * jitter. The inbox refuses messages for which it has no room.
 *
 * A message that keeps failing here is offered to the members of the queue that have not received it. So are unhandled
 * messages when the subscription drains or closes. A message goes to each member at most once, so it does not circle.
 * If no other member accepts it, it becomes a dead letter.
 */
export class Inbox {
  readonly #options: InboxOptions;
  readonly #concurrency: number;
  readonly #abort = new AbortController();
  readonly #late = new AbortController();
  readonly #closed = Promise.withResolvers<Error | undefined>();
  readonly #waiting = new DeliveryQueue<Entry>();
  readonly #retries = new Map<Entry, Timer>();
  readonly #running = new Set<Entry>();
  readonly #leaving: Entry[] = [];
  readonly #passing = new Set<Entry>();
  #runningRetryCount = 0;
  #open = true;
  /** Size of the largest message body so far, in bytes. */
  #largest = 0;
  #closing: Promise<void> | undefined;
  /** Dead letters since the inbox was closed. */
  #left = 0;
  /** Number of finished deliveries. */
  #ended = 0;
  readonly #warnings: InboxWarnings;
  readonly #crowded: CrowdedRetries<Entry>;
  #changed: (() => void)[] = [];

  constructor({ policy, ...options }: InboxOptions) {
    this.#options = { ...options, policy: { ...policy, ...retryPolicyOf(options.subscribe.retry, policy) } };
    this.#concurrency = options.subscribe.concurrency ?? CONCURRENCY;
    const { topic, subscribe: { queue }, log, system: { clock } } = options;
    const counts = () => ({ waiting: this.#waiting.length, running: this.#running.size, ended: this.#ended });
    this.#warnings = new InboxWarnings({ topic, queue, log, clock, counts });
    this.#crowded = new CrowdedRetries(clock, (entry) => {
      this.#waiting.pushRetry(entry);
      this.#pump();
    });
  }

  /** Whether it accepts messages. `false` once it drains or is closed. */
  get open(): boolean {
    return this.#open;
  }

  /** Whether there is room for a message. */
  hasRoomFor({ body }: Message): boolean {
    if (!this.#open) return false;
    const { capacity, capacityBytes } = this.#options.policy;
    const count = this.#count;
    if (count === 0) return capacity > 0;
    if (count >= capacity) return false;
    // If that many messages of the largest size fit, there is no need to add up the sizes.
    const largest = Math.max(this.#largest, body.length);
    return (count + 1) * largest <= capacityBytes || this.#bytes + body.length <= capacityBytes;
  }

  /** Number of waiting messages. */
  get #count(): number {
    return this.#waiting.length + this.#retries.size + this.#crowded.entries.length + this.#leaving.length +
      this.#passing.size;
  }

  /** The waiting messages. */
  get #entries(): readonly Entry[] {
    return [
      ...this.#waiting.toArray(),
      ...this.#retries.keys(),
      ...this.#crowded.entries,
      ...this.#leaving,
      ...this.#passing,
    ];
  }

  /** The messages that are not handled yet. */
  get backlog(): Pick<QueueState, "waiting" | "oldest"> {
    const all = [...this.#entries, ...this.#running];
    const { clock } = this.#options.system;
    const [now, wall] = [clock.now(), clock.wall()];
    const dueSince = (entry: Entry): number => {
      if (entry.reason === undefined) return entry.time;
      return entry.due > now || this.#running.has(entry) ? Infinity : wall - (now - entry.due);
    };
    const oldest = all.reduce((first, entry) => Math.min(first, dueSince(entry)), Infinity);
    return { waiting: all.length, oldest: oldest === Infinity ? undefined : oldest };
  }

  /**
   * Total size of the waiting messages, in bytes. There is no counter, as messages move between the lists in too many
   * ways.
   */
  get #bytes(): number {
    return this.#entries.reduce((bytes, { message }) => bytes + message.body.length, 0);
  }

  /** Resolves when the inbox is closed. */
  get closed(): Promise<Error | undefined> {
    return this.#closed.promise;
  }

  /** Accepts a message if there is room, and returns whether it did. The handler never runs before this returns. */
  offer(message: Message, { attempt, tried }: History = NEW): boolean {
    if (!this.hasRoomFor(message)) return false;
    this.#largest = Math.max(this.#largest, message.body.length);
    this.#waiting.push({
      message,
      tried,
      time: this.#options.system.clock.wall(),
      crowded: false,
      attempt,
      failed: 0,
      due: 0,
      reason: undefined,
      refused: 0,
      leaving: false,
      over: false,
    });
    this.#pump();
    return true;
  }

  /** Counts and logs a message that the subscription lost because no member had room. Others have received it. */
  missed(): void {
    this.#warnings.missed();
  }

  /** Creates the error for publishers when the inbox is full. */
  full(): MuonError {
    const { topic, subscribe, policy } = this.#options;
    const of = subscribe.queue === undefined ? "" : ` in queue "${subscribe.queue}"`;
    const behind = this.#count < policy.capacity
      ? `${this.#bytes} bytes behind, and takes ${policy.capacityBytes} (limit capacityBytes)`
      : `${policy.capacity} messages behind (limit capacity)`;
    return new MuonError(
      "resource_exhausted",
      `a subscriber of "${topic}"${of} is ${behind}: publish slower, or add subscribers`,
      { id: "muon.broker" },
    );
  }

  /**
   * Accepts no new messages, and offers waiting ones to the other members of the queue. Resolves when everything is
   * done or the signal is aborted, and the inbox is closed then. Messages that nobody has handled or accepted by then
   * become dead letters.
   */
  async drain(signal?: AbortSignal): Promise<void> {
    this.#open = false;
    if (this.#options.pass !== undefined && !this.#abort.signal.aborted) {
      for (const entry of this.#takeWaiting()) this.#leave(entry);
    }
    const stop = () => this.#wake();
    signal?.addEventListener("abort", stop, { once: true });
    await this.#until(() => this.#idle || this.#abort.signal.aborted || (signal?.aborted ?? false));
    signal?.removeEventListener("abort", stop);
    await this.close();
    // The process may end now, and these handlers with it.
    for (const entry of this.#running) {
      if (entry.over) continue;
      entry.attempt++;
      this.#giveUp(entry, entry.reason ?? "its handler had not finished when the subscription ended");
    }
    if (this.#left === 0) return;
    const { topic, subscribe, log } = this.#options;
    log.error("events were not handled before their subscription ended: they are dead letters", {
      topic,
      queue: subscribe.queue,
      events: this.#left,
    });
    this.#left = 0;
  }

  /**
   * Closes the inbox at once and aborts the signal of running handlers. Offers all unfinished messages to the other
   * members of the queue. Resolves when that is decided.
   */
  close(): Promise<void> {
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    const { topic, policy, system } = this.#options;
    this.#open = false;
    this.#warnings.close();
    this.#abort.abort(new MuonError("canceled", `the subscription to "${topic}" was closed`));
    const left = this.#takeWaiting();
    // These handlers may never finish. If one still does, the event is delivered twice, which is better than not at
    // all.
    if (this.#options.pass !== undefined) left.push(...this.#running);
    for (const entry of left) this.#leave(entry);
    this.#wake();
    if (this.#leaving.length + this.#passing.size > 0) {
      const timer = system.clock.after(policy.handover, () => this.#late.abort(), { background: false });
      await this.#until(() => this.#leaving.length + this.#passing.size === 0);
      timer.cancel();
    }
    this.#closed.resolve(undefined);
  }

  #takeWaiting(): Entry[] {
    for (const timer of this.#retries.values()) timer.cancel();
    const waiting = [...this.#waiting.takeAll(), ...this.#retries.keys(), ...this.#crowded.take()];
    this.#retries.clear();
    return waiting;
  }

  get #idle(): boolean {
    return this.#count + this.#running.size === 0;
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#changed.push(resolve));
  }

  #wake(): void {
    for (const changed of this.#changed.splice(0)) changed();
  }

  #pump(): void {
    while (this.#running.size < this.#concurrency) {
      const entry = this.#waiting.shift(this.#runningRetryCount < maxRunningRetries(this.#concurrency));
      if (entry === undefined) break;
      this.#running.add(entry);
      void this.#deliver(entry);
    }
    if (this.#waiting.length > 0) this.#warnings.waiting();
    if (this.#crowded.entries.length > 0) this.#crowded.next({ hasBacklog: this.#waiting.length > 0 });
    while (this.#passing.size < this.#concurrency) {
      const entry = this.#leaving.shift();
      if (entry === undefined) break;
      this.#passing.add(entry);
      void this.#pass(entry);
    }
    if (this.#changed.length > 0) this.#wake();
  }

  async #deliver(entry: Entry): Promise<void> {
    const { handle, topic } = this.#options;
    const { message, attempt } = entry;
    const { signal } = this.#abort;
    let failure: Failure | undefined;
    const isRetry = entry.failed > 0;
    if (isRetry) this.#runningRetryCount++;
    entry.crowded = false;
    try {
      await undefined;
      // A handler in plain JavaScript may return anything.
      const verdict = verdictOf(await handle({ topic, message, attempt, signal }));
      if (verdict === undefined) {
        entry.over = true;
      } else if (isPostponement(verdict)) {
        // Without a timer in between, a handler that always postpones would block the event loop.
        const wait = Math.max(1, verdict.retry);
        failure = { reason: "it was postponed, and its subscription ended", wait, counted: false };
      } else if ("retry" in verdict) {
        failure = { reason: "the handler asked for another delivery", wait: verdict.retry };
      } else if (!entry.over) {
        entry.attempt++;
        this.#giveUp(entry, verdict.deadLetter);
      }
    } catch (error) {
      failure = { reason: isError(error) ? messageOf(error) : MuonError.from(error).detail };
      entry.crowded = this.#waiting.length > 0 && isFullInbox(error);
    }
    this.#crowded.ended(entry);
    this.#running.delete(entry);
    if (isRetry) this.#runningRetryCount--;
    this.#ended++;
    if (failure !== undefined && !entry.over) this.#failed(entry, failure);
    this.#pump();
  }

  #failed(entry: Entry, { reason, wait, counted = true }: Failure): void {
    const { policy, system, pass } = this.#options;
    entry.reason = reason;
    if (counted) {
      entry.attempt++;
      entry.failed++;
    }
    // It is already being offered to other members.
    if (entry.leaving) return;
    if (this.#abort.signal.aborted) return this.#giveUp(entry, reason);
    const spent = entry.failed >= policy.attempts;
    if (spent && pass === undefined) return this.#giveUp(entry, reason);
    let delay = spent ? 0 : retryDelay(policy, entry.failed, system.random.next());
    if (wait !== undefined) delay = Math.min(MAX_DELAY, Math.max(0, wait));
    entry.due = system.clock.now() + delay;
    if (pass !== undefined && !this.#open) this.#leave(entry);
    else this.#later(entry);
  }

  /**
   * Continues with a message when it is due: delivers it here, or offers it to others if its attempts here are used up.
   */
  #later(entry: Entry): void {
    const { policy, system } = this.#options;
    const next = () => {
      this.#retries.delete(entry);
      if (entry.failed >= policy.attempts) this.#leave(entry);
      else if (entry.crowded) this.#crowded.entries.push(entry);
      else this.#waiting.pushRetry(entry);
      this.#pump();
    };
    const wait = entry.due - system.clock.now();
    if (wait <= 0) next();
    else this.#retries.set(entry, system.clock.after(wait, next, { background: false }));
  }

  #leave(entry: Entry): void {
    if (this.#options.pass === undefined) return this.#stay(entry, "none");
    entry.leaving = true;
    this.#leaving.push(entry);
    this.#pump();
  }

  async #pass(entry: Entry): Promise<void> {
    const { pass, id } = this.#options;
    const { message, tried } = entry;
    // If its handler is still running, that counts as a delivery.
    const attempt = entry.attempt + (this.#running.has(entry) ? 1 : 0);
    const { signal } = this.#late;
    let handed: Handed = "busy";
    try {
      if (!entry.over && !signal.aborted) {
        handed = await pass!(message, { history: { attempt, tried: [...tried, id] }, signal });
      }
    } catch {
      // The other members are unknown. Treat them as busy.
    }
    this.#passing.delete(entry);
    entry.leaving = false;
    if (handed === "taken") entry.over = true;
    else if (!entry.over) this.#stay(entry, handed);
    this.#pump();
  }

  /** Decides what happens to a message that no other member accepted. */
  #stay(entry: Entry, handed: Handed): void {
    const { policy, system } = this.#options;
    const closed = this.#abort.signal.aborted;
    // Its handler is still running, and decides.
    if (this.#running.has(entry)) return;
    const spent = entry.failed >= policy.attempts;
    if (handed === "busy" && spent) entry.refused++;
    if (closed || (spent && (handed === "none" || entry.refused >= policy.attempts))) {
      const reason = entry.reason ?? "the subscription was closed before it was delivered";
      return this.#giveUp(
        entry,
        handed === "busy" ? `${reason} (and no other member of the queue could take it)` : reason,
      );
    }
    if (spent) {
      entry.due = system.clock.now() + retryDelay(policy, entry.refused, system.random.next());
    }
    this.#later(entry);
  }

  #giveUp(entry: Entry, reason: string): void {
    const { topic, subscribe, dead } = this.#options;
    const { message, attempt } = entry;
    const closed = this.#abort.signal.aborted;
    entry.over = true;
    if (closed) this.#left++;
    dead.add(
      { topic, queue: subscribe.queue, message, attempts: attempt - 1, reason: redact(reason) },
      { again: () => this.#again(message), keepAll: closed },
    );
  }

  /** Delivers a dead letter again. */
  #again(message: Message): void {
    if (this.offer(message)) return;
    if (this.#open) throw this.full();
    const { topic } = this.#options;
    throw new MuonError(
      "failed_precondition",
      `message "${message.id}" cannot be delivered again: the subscription to "${topic}" that gave it up is closed`,
      { id: "muon.broker" },
    );
  }
}
