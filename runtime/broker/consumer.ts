/**
 * Runs the handler of a subscription for a broker that stores messages: concurrency, retries, dead letters, drain.
 *
 * ## The states of a delivery
 *
 * A delivery is in `#held` from `#accept` until its result has been reported. `Held.state` has its state.
 *
 * | state | means | leads to | when |
 * | --- | --- | --- | --- |
 * | `waiting` | `#accept` has it. It waits for its turn in the `Pacer`, or among the `Suspects` | `running` | Its turn has come (`#deliver`). |
 * | | | `succeeded` | At once, if it repeats a delivery that is `succeeded`, or whose position is in `#late`. |
 * | | | `returning` | The consumer takes no more, or the reservation may have lapsed (`#handOver`). It is unreadable, or past its last attempt (`#giveUp`). |
 * | `running` | `begin` is reported, and then the handler runs | `succeeded` | The handler returns no verdict (`#succeed`). |
 * | | | `returning` | The handler throws, or asks for a retry or a dead letter (`#store`). The consumer closes (`#handOver`), and ignores the handler's result. |
 * | `succeeded` | The acknowledgement is on its way. With `pipelined`, `#leaving` counts it, and its place is free | not held | The broker has taken it, or a request fails after `#cut` (`#end`). |
 * | `returning` | A release, a retry or a dead letter is on its way. After a failed retry or letter, it is also in `#refusals` | not held | The broker has taken it, or a request fails after `#cut`. A retry or letter that is refused, and not by an outage, is released after `#stop` already (`#store`). |
 *
 * If the broker delivers a message again while it is `waiting` or `running`, its `Held` gets the new reservation, and
 * keeps its state. No field marks a lapse: `Held.lapses` then differs from `Renewals.lapses`.
 *
 * ## The states of the consumer
 *
 * The consumer only moves down this table. Disposal goes straight to closing.
 *
 * | state | field | begins | meanwhile | ends |
 * | --- | --- | --- | --- | --- |
 * | taking | none of those below | in the constructor | `#run` fills the free places. After a failed `take`, it sets `#problem`, pauses and tries again. | at `drain` or disposal |
 * | retired | `#retired` | in `drain`, after the driver's `retire`, if there is no queue or `retiresFromQueue` is set | `#run` takes what is left. | when nothing is left or held, `take` fails, or the signal of `drain` aborts |
 * | draining | `#stop` is aborted | in `drain` | Waiting deliveries are released, and running ones go on. | when `#held` is empty, or the signal of `drain` aborts |
 * | closing | `#closing` is set; `#stop` and `#cut` are aborted | after draining, or at disposal | The handlers' signal is aborted, and waiting and running deliveries are released (`#leave`). | when `#held` is empty and `ended` has returned, or after `GRACE` |
 * | closed | `#closed` is resolved | after closing | Reservations are no longer renewed. | never |
 *
 * @module
 */

import { redactError } from "../system/redact.ts";
import { isError, messageOf, MuonError } from "../model/errors.ts";
import { type RetryPolicy, retryPolicyOf } from "../model/policy.ts";
import { traceOfEvent } from "../model/trace.ts";
import { MAX_DELAY, sleep } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";
import type { Platform, System } from "../system/platform.ts";
import { untilAborted } from "../util/async.ts";
import { type Link, LinkedList } from "../util/linked_list.ts";
import { sharedBy } from "../util/shared.ts";
import {
  type Delivery,
  type DeliveryResult,
  isPostponement,
  type SubscribeOptions,
  type Subscription,
  verdictOf,
} from "./broker.ts";
import { retryDelay, STORED_RETRY } from "./delivery_policy.ts";
import { HELD_BACK, LEASE, type Member, type OwnReserved, type Reserved } from "./member.ts";
import { Pacer } from "./pacer.ts";
import { ImpossibleLetter, isOutage, type Outcome, Refusals } from "./refusals.ts";
import { Renewals } from "./renewals.ts";
import { Suspects } from "./suspects.ts";

/** Default number of deliveries at the same time. */
export const CONCURRENCY = 64;
/** Pause after the broker's server or file failed, in ms. It starts at `backoff` and doubles up to `maxBackoff`. */
const PAUSE = { backoff: 100, maxBackoff: 2_000 };
/** The same after the server has refused to store a retry or a dead letter. An operator has to act then. */
const REFUSED_PAUSE = { backoff: 100, maxBackoff: 30_000 };
/** How long a subscription that closes waits for its server, in ms. What it has not handed over then comes after the lease. */
const GRACE = 3_000;
/** Delay before a message comes again that can neither become a dead letter nor be held until it can, in ms. */
const PARKED = 3_600_000;
/** Maximum length of the reason in a dead letter. */
const MAX_REASON = 4_096;
/** Why a message that comes after its last attempt is a dead letter. */
const UNKNOWN_RESULT =
  "its handler may or may not have finished: the process ended before the broker had the result";
const NOT_STORED = "the result of an event was not stored: it may be delivered again";
/** From this delivery on, an interrupted message is a suspect. One crash is usually nobody's fault. */
const SUSPECT = 3;
/** How many late successes are remembered. */
const LATE = 4_096;

/** Options of {@link Consumer}. */
export interface ConsumerOptions
  extends Pick<Member, "lease" | "renew" | "retire" | "retiresFromQueue" | "pipelined"> {
  /** Topic of the subscription, for the log. */
  readonly topic: string;
  /** The handler. */
  readonly handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult;
  /** Options that the subscriber passed. */
  readonly subscribe: SubscribeOptions;
  /** As {@link Member.take}. */
  readonly take: (count: number, signal: AbortSignal) => Promise<readonly Reserved[]>;
  /** Returns {@link Member.warnings}. */
  readonly warnings?: () => readonly string[] | undefined;
  /** Called for each new dead letter. */
  readonly buried?: () => void;
  /** Called once, when the subscription has ended. */
  readonly ended?: () => Promise<void> | void;
  /** Default retry policy, for what the subscriber does not set. @default {STORED_RETRY} */
  readonly retry?: RetryPolicy | undefined;
  /** Clock, and random numbers for jitter. With `platform`, handlers that compute leave time for renewals. */
  readonly system: Pick<System, "clock" | "random"> & { readonly platform?: Pick<Platform, "endOfTurn"> };
  /** Logs failures of the broker, and each dead letter. */
  readonly log: Logger;
}

/** A message that the subscription has. */
interface Held {
  /** Its latest reservation. */
  reserved: Reserved;
  state: "waiting" | "running" | "succeeded" | "returning";
  /** {@link Renewals.lapses} when it was reserved. */
  lapses: number;
  /** Its place in the list of held messages. */
  link?: Link<Held>;
}

/**
 * A subscription to a broker that stores messages. The broker reserves and acknowledges messages. This class runs the
 * handler, decides on retries, and shuts the subscription down gracefully. `createBroker` makes one for each
 * {@link Member} of a driver.
 *
 * @example
 * ```ts
 * subscribe(topic, handle, options = {}) {
 *   checkSubscribe(this, { ...options, topic });
 *   const group = await server.join(topic, options.queue);
 *   return new Consumer({ topic, handle, subscribe: options, system, log, take: (n, signal) => group.fetch(n, signal) });
 * }
 * ```
 */
export class Consumer implements Subscription {
  readonly #options: ConsumerOptions;
  readonly #about: { readonly topic: string; readonly queue: string | undefined };
  readonly #retry: RetryPolicy;
  readonly #pacer: Pacer;
  readonly #renewals: Renewals | undefined;
  /** Aborted when no more messages may be taken. */
  readonly #stop = new AbortController();
  /** Aborted when handlers must end. */
  readonly #cut = new AbortController();
  readonly #held = new LinkedList<Held>();
  /** Positions of messages that were handled after their reservation had ended. They may be on their way again. */
  readonly #late = new Set<string | number>();
  /** Number of held messages whose acknowledgement is ahead of the next `take`. Their places are free. */
  #leaving = 0;
  readonly #refusals: Refusals<Held>;
  readonly #loop: Promise<void>;
  readonly #closed = Promise.withResolvers<undefined>();
  readonly closed: Promise<Error | undefined> = this.#closed.promise;
  /** Resolved when a message is no longer held, or the subscription stops. */
  #change: PromiseWithResolvers<void> | undefined;
  #retired = false;
  #problem: Error | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: ConsumerOptions) {
    const { topic, subscribe, renew, lease = LEASE, system: { clock, platform }, log } = options;
    const about = this.#about = { topic, queue: subscribe.queue };
    const held = (): Reserved[] => this.#held.values().map(({ reserved }) => reserved);
    this.#options = options;
    this.#retry = retryPolicyOf(subscribe.retry, options.retry ?? STORED_RETRY);
    this.#pacer = new Pacer({ clock, platform, budget: lease / 5 });
    this.#renewals = renew && new Renewals({ renew, held, lease, clock, log, about });
    this.#refusals = new Refusals(() => clock.now());
    this.#loop = this.#run();
  }

  get problem(): Error | undefined {
    return this.#problem ?? this.#renewals?.problem;
  }

  get warnings(): readonly string[] {
    return [...this.#options.warnings?.() ?? [], ...this.#refusals.warnings];
  }

  async drain(signal?: AbortSignal): Promise<void> {
    // Nobody else receives the events of a subscription without a queue, so handle them first.
    if ((this.#about.queue === undefined || this.#options.retiresFromQueue) && !signal?.aborted) {
      await untilAborted(this.#retire(), signal).catch(ignore);
    }
    this.#stopTaking();
    for (const held of this.#held.values()) if (held.state === "waiting") void this.#handOver(held);
    while (this.#held.size > 0 && !signal?.aborted) await untilAborted(this.#changed(), signal).catch(ignore);
    await this.#close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#close();
  }

  async #retire(): Promise<void> {
    if (this.#options.retire === undefined || this.#stop.signal.aborted) return;
    await this.#options.retire();
    this.#retired = true;
    await this.#loop;
  }

  #stopTaking(): void {
    this.#stop.abort();
    this.#wake();
  }

  #close(): Promise<void> {
    return this.#closing ??= (async () => {
      const { topic, system: { clock }, log } = this.#options;
      const late = Promise.withResolvers<boolean>();
      const timer = clock.after(GRACE, () => late.resolve(true));
      this.#stopTaking();
      this.#cut.abort(new MuonError("canceled", `the subscription to "${topic}" was closed`));
      try {
        if (await Promise.race([this.#leave(), late.promise])) {
          log.warn(
            "the broker does not respond: events of this subscription may be delivered again",
            this.#about,
          );
        }
      } finally {
        timer.cancel();
        this.#renewals?.stop();
        this.#closed.resolve(undefined);
      }
    })();
  }

  async #leave(): Promise<void> {
    await this.#loop;
    // Running handlers may never finish. If one still does, the event is delivered twice, which is better than not at all.
    for (const held of this.#held.values()) {
      if (held.state === "waiting" || held.state === "running") void this.#handOver(held);
    }
    while (this.#held.size > 0) await this.#changed();
    this.#renewals?.stop();
    await this.#options.ended?.();
  }

  #changed(): Promise<void> {
    return (this.#change ??= Promise.withResolvers()).promise;
  }

  #wake(): void {
    this.#change?.resolve();
    this.#change = undefined;
  }

  /** Number of messages that take a place in `concurrency`. */
  get #active(): number {
    return this.#held.size - this.#refusals.aside;
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    const { take, subscribe: { concurrency = CONCURRENCY }, pipelined, system: { platform }, log } =
      this.#options;
    for (let failed = 0; !signal.aborted;) {
      const held = this.#active;
      const retired = this.#retired;
      const free = concurrency - held + this.#leaving;
      if (free <= 0) {
        await this.#changed();
        // The other handlers of this turn free their places, too.
        if (pipelined && platform) await new Promise<void>((resolve) => platform.endOfTurn(resolve));
        continue;
      }
      try {
        const taken = await take(free, signal);
        if (failed > 0 && !signal.aborted) log.info("events are received again", this.#about);
        failed = 0;
        this.#problem = undefined;
        for (const reserved of taken) this.#accept(reserved);
        if (!retired || taken.length > 0) continue;
        // A message that is held may keep back the next one with its key.
        if (held === 0) return;
        if (this.#active === held && !signal.aborted) await this.#changed();
      } catch (error) {
        if (signal.aborted || retired) return;
        if (failed++ === 0) {
          log.error("cannot receive events from the broker; trying again", { ...this.#about, error });
        }
        this.#problem = MuonError.from(error);
        await this.#pause(failed, signal);
      }
    }
  }

  #accept(reserved: Reserved): void {
    const { attempt, position, begin } = reserved;
    const lapses = this.#renewals?.lapses ?? 0;
    const twin = attempt > 1 && position !== undefined
      ? this.#held.values().find((held) => held.reserved.position === position && held.state !== "returning")
      : undefined;
    if (twin !== undefined && twin.state !== "succeeded") {
      return void Object.assign(twin, { reserved, lapses });
    }
    const held: Held = { reserved, state: "waiting", lapses };
    if (this.#held.size === 0) this.#renewals?.hold();
    held.link = this.#held.add(held);
    if (twin !== undefined || (attempt > 1 && this.#late.delete(position!))) return void this.#succeed(held);
    const { attempts } = this.#retry;
    if (begin === undefined || attempt < Math.min(SUSPECT, attempts) || attempt > attempts) {
      return this.#pacer.add(() => void this.#deliver(held));
    }
    sharedBy(this.#options.system.clock, "suspects", () => new Suspects()).add({
      attempt,
      last: attempt === attempts,
      run: () => untilAborted(this.#deliver(held), this.#cut.signal).catch(ignore),
    });
  }

  async #deliver(held: Held): Promise<void> {
    if (held.state !== "waiting") return;
    // After a lapse, another member may have handled it, and later ones with its key.
    if (this.#stop.signal.aborted || this.#hasLapsed(held)) return await this.#handOver(held);
    const { handle, system } = this.#options;
    const { topic, message, attempt, unreadable, begin } = held.reserved;
    if (unreadable !== undefined) return await this.#giveUp(held, unreadable);
    if (attempt > this.#retry.attempts) {
      return await this.#giveUp(held, UNKNOWN_RESULT);
    }
    held.state = "running";
    if (begin !== undefined) await this.#report(begin);
    if (held.state !== "running") return;
    let verdict: ReturnType<typeof verdictOf> | { readonly failure: string };
    try {
      verdict = verdictOf(await handle({ topic, message, attempt, signal: this.#cut.signal }));
    } catch (error) {
      verdict = { failure: isError(error) ? messageOf(error) : MuonError.from(error).detail };
    }
    // The subscription was closed, which has released the message.
    if (held.state !== "running") return;
    this.#renewals?.catchUp();
    if (verdict === undefined) return await this.#succeed(held);
    if ("deadLetter" in verdict) return await this.#giveUp(held, verdict.deadLetter);
    if (isPostponement(verdict) && held.reserved.postpone !== undefined) {
      const delay = Math.min(MAX_DELAY, Math.max(1, Math.ceil(verdict.retry)));
      return await this.#store(held, "retry", () => held.reserved.postpone!(delay));
    }
    if (attempt >= this.#retry.attempts) {
      return await this.#giveUp(
        held,
        "failure" in verdict ? verdict.failure : "the handler asked for another delivery",
      );
    }
    const delay = "retry" in verdict
      ? Math.min(MAX_DELAY, Math.max(0, verdict.retry))
      : retryDelay(this.#retry, attempt, system.random.next());
    await this.#store(held, "retry", () => held.reserved.retry(delay));
  }

  #hasLapsed({ lapses }: Held): boolean {
    return lapses !== (this.#renewals?.lapses ?? 0);
  }

  #succeed(held: Held): Promise<void> {
    const { position } = held.reserved;
    if (position !== undefined && this.#hasLapsed(held)) {
      this.#late.add(position);
      if (this.#late.size > LATE) this.#late.delete(this.#late.values().next().value!);
    }
    return this.#end(
      held,
      "succeeded",
      this.#options.pipelined ? () => this.#sendDone(held) : () => held.reserved.done(),
    );
  }

  async #sendDone(held: Held): Promise<void> {
    const done = held.reserved.done();
    this.#leaving++;
    this.#wake();
    try {
      await done;
    } finally {
      this.#leaving--;
    }
  }

  #handOver(held: Held): Promise<void> {
    const begun = held.state === "running" && !HELD_BACK.has(held.reserved.message);
    return this.#end(held, "returning", () => held.reserved.release({ begun }));
  }

  #giveUp(held: Held, why: string): Promise<void> {
    const { log, buried } = this.#options;
    const reserved: OwnReserved = held.reserved;
    const { message, attempt } = reserved;
    const attempts = Math.min(attempt, this.#retry.attempts);
    const reason = redactError(why).slice(0, MAX_REASON).toWellFormed();
    const about = { ...this.#about, id: message.id, attempts, reason, trace: traceOfEvent(message) };
    return this.#store(held, "dead letter", async () => {
      try {
        await reserved.giveUp(reason, attempts);
      } catch (error) {
        const canWait = this.#refusals.hasRoomFor(held) && !(error instanceof ImpossibleLetter);
        if (isOutage(error) || canWait) throw error;
        await reserved.retry(PARKED);
        this.#refusals.parked(error, PARKED);
        return log.error("event is refused as a dead letter, and stays in its queue", { ...about, error });
      }
      this.#refusals.buried(held);
      buried?.();
      if (!reserved.wasRejected) return log.error("event became a dead letter", about);
      log.error(
        "event was rejected to the server, which keeps it only if its queue has a dead letter exchange",
        about,
      );
    });
  }

  /** Repeats a request for a retry or a dead letter until it succeeds. Other messages go on meanwhile. */
  async #store(held: Held, outcome: Outcome, request: () => Promise<void> | void): Promise<void> {
    const { reserved } = held;
    held.state = "returning";
    for (let failed = 1;; failed++) {
      try {
        await request();
        break;
      } catch (error) {
        // A stop waits for a server that is away, but not for an operator.
        const { signal } = isOutage(error) ? this.#cut : this.#stop;
        if (this.#refusals.isEmpty) {
          this.#options.log.error(NOT_STORED, { ...this.#about, id: reserved.message.id, error });
        }
        this.#refusals.add(held, { outcome, error, bytes: reserved.message.body.length });
        this.#wake();
        if (signal.aborted) {
          // If the attempt counted, the next member could store the letter without its reason.
          if (!isOutage(error)) await this.#report(() => reserved.release({ begun: false }), signal);
          break;
        }
        await this.#pause(failed, signal, isOutage(error) ? PAUSE : REFUSED_PAUSE);
      }
    }
    this.#refusals.delete(held);
    this.#held.delete(held.link!);
    this.#wake();
  }

  async #end(held: Held, state: Held["state"], tell: () => Promise<void> | void): Promise<void> {
    held.state = state;
    await this.#report(tell);
    this.#held.delete(held.link!);
    this.#wake();
  }

  /**
   * Repeats a report to the broker until it succeeds. A handled message must not come again because a disk was full.
   */
  async #report(tell: () => Promise<void> | void, signal: AbortSignal = this.#cut.signal): Promise<void> {
    for (let failed = 1;; failed++) {
      try {
        return await tell();
      } catch (error) {
        if (failed === 1 || signal.aborted) this.#options.log.error(NOT_STORED, { ...this.#about, error });
        if (signal.aborted) return;
        await this.#pause(failed, signal);
      }
    }
  }

  #pause(failed: number, signal: AbortSignal, policy: typeof PAUSE = PAUSE): Promise<void> {
    const { clock, random } = this.#options.system;
    return sleep(clock, retryDelay(policy, failed, random.next()), { signal, background: true }).catch(
      ignore,
    );
  }
}

function ignore(): void {}
