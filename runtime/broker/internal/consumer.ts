/**
 * Runs the handler of a subscription for a broker that stores messages: concurrency, retries, dead letters, drain.
 *
 * ## The states of a delivery
 *
 * A delivery is in `#heldMessages` from `#acceptMessage` until its result has been reported to the broker. `HeldMessage.state` is its
 * state. The consumer has `concurrency` slots for deliveries.
 *
 * | state | means | leads to | when |
 * | --- | --- | --- | --- |
 * | `waiting` | `#acceptMessage` has the delivery. It waits in the `Pacer`, or among the `CrashSuspects` | `running` | The wait is over (`#deliver`). |
 * | | | `succeeded` | At once, if it repeats a delivery that is `succeeded`, or whose position is in `#lateSuccesses`. |
 * | | | `returning` | The consumer takes no more, the reservation may have expired, or with `releasesLateMessages` the wait exceeds `MAX_START_DELAY` (`#releaseMessage`). It is unreadable, or past its last attempt (`#deadLetter`). |
 * | `running` | `begin` is reported, and then the handler runs | `succeeded` | The handler returns no verdict (`#completeMessage`). |
 * | | | `returning` | The handler throws, or asks for a retry or a dead letter (`#storeOutcome`). The consumer closes (`#releaseMessage`), and ignores the handler's result. |
 * | `succeeded` | The acknowledgement is on its way. With `pipelined`, `#pendingAckCount` counts it, and its slot is free | not held | The broker has taken it, or a request fails after `#cancelHandlersController` (`#reportAndRemove`). |
 * | `returning` | A release, a retry or a dead letter is on its way. After a failed retry or dead letter, it is also in `#refusals` | not held | The broker has taken it, or a request fails after `#cancelHandlersController`. If the broker refuses a retry or a dead letter for another reason than an outage, the delivery is released as soon as `#stopTakingController` is aborted (`#storeOutcome`). |
 *
 * If the broker redelivers a message that is `waiting` or `running`, the existing `HeldMessage` gets the new
 * reservation and keeps its state. No field marks a reservation as expired. Instead, a reservation may have expired if
 * `HeldMessage.lapses` differs from `Renewals.possibleExpiryCount`.
 *
 * ## The states of the consumer
 *
 * The consumer passes through the states of this table from top to bottom, and never goes back. Disposal skips directly
 * to the closing state.
 *
 * | state | field | begins | meanwhile | ends |
 * | --- | --- | --- | --- | --- |
 * | taking | none of those below | in the constructor | `#run` fills the free slots. After a failed `take`, it sets `#problem`, pauses and tries again. | at `drain` or disposal |
 * | retired | `#isRetired` | in `drain`, after the driver's `retire`, if there is no queue or `retiresFromQueue` is set | `#run` takes what is left. | when nothing is left or held, `take` fails, or the signal of `drain` aborts |
 * | draining | `#stopTakingController` is aborted | in `drain` | Waiting deliveries are released, and running ones go on. | when `#heldMessages` is empty, or the signal of `drain` aborts |
 * | closing | `#pendingClose` is set; `#stopTakingController` and `#cancelHandlersController` are aborted | after draining, or at disposal | The handlers' signal is aborted, and waiting and running deliveries are released (`#releaseAllAndLeave`). | when `#heldMessages` is empty and `ended` has returned, or after `CLOSE_TIMEOUT` |
 * | closed | `#closed` is resolved | after closing | Reservations are no longer renewed. | never |
 *
 * @module
 */

import { isError, messageOf, MuonError } from "../../base/model/errors.ts";
import { type RetryPolicy, retryPolicyOf } from "../../base/model/policy.ts";
import { traceOfEvent } from "../../base/model/trace.ts";
import { MAX_DELAY, sleep, type Timer } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import { untilAborted } from "../../base/util/async.ts";
import { LinkedList, type ListNode } from "../../base/util/linked_list.ts";
import { sharedBy } from "../../base/util/shared.ts";
import {
  type Delivery,
  type DeliveryResult,
  isPostponement,
  type SubscribeOptions,
  type Subscription,
  verdictOf,
} from "../broker.ts";
import { retryDelay, storableReason, STORED_RETRY } from "./delivery_policy.ts";
import {
  DEFAULT_BROKER_LEASE,
  type InternalMember,
  type InternalReserved,
  type Member,
  type Reserved,
} from "./member.ts";
import { MAX_START_DELAY, MAX_TICK_BUDGET, Pacer } from "./pacer.ts";
import { type FailureOutcome, ImpossibleLetter, isOutage, Refusals } from "./refusals.ts";
import { Renewals } from "./renewals.ts";
import { maxRunningRetries } from "./retry_share.ts";
import { type CrashSuspect, CrashSuspects } from "./suspects.ts";

/** Default number of deliveries that a subscription handles at the same time. */
export const DEFAULT_CONCURRENCY = 64;
/**
 * Delay before a request is repeated after the broker's server or file has failed, in ms. The delay starts at `backoff`
 * and doubles up to `maxBackoff`.
 */
const OUTAGE_BACKOFF = { backoff: 100, maxBackoff: 2_000 };
/**
 * Delay before a request is repeated after the server has refused to store a retry or a dead letter, in ms. Such a
 * refusal lasts until an operator acts.
 */
const REFUSAL_BACKOFF = { backoff: 100, maxBackoff: 30_000 };
/**
 * How long a closing subscription waits for its server, in ms. Messages that are not released by then are redelivered
 * when their lease expires.
 */
const CLOSE_TIMEOUT = 3_000;
/**
 * Redelivery delay of a parked message, in ms. A message is parked if the server refuses its dead letter and the
 * consumer cannot keep the message reserved until the server accepts.
 */
const PARKED_DELAY = 3_600_000;
/** The reason in the dead letter of a message that is delivered again after its last allowed attempt. */
const UNKNOWN_RESULT_REASON =
  "its handler may or may not have finished: the process ended before the broker had the result";
const RESULT_NOT_STORED_MESSAGE = "the result of an event was not stored: it may be delivered again";
/**
 * From this attempt on, a message whose previous delivery was interrupted is suspected of crashing the process. A
 * single crash is usually not caused by the message.
 */
const FIRST_SUSPECT_ATTEMPT = 3;
/** Maximum number of remembered messages whose handlers succeeded after their reservations may have expired. */
const MAX_LATE_SUCCESSES = 4_096;

/** Options of {@link Consumer}. */
export interface ConsumerOptions
  extends Pick<Member, "lease" | "renew" | "retire" | "retiresFromQueue" | "pipelined"> {
  /** Topic of the subscription, for the log. */
  readonly topic: string;
  /** Handles one delivery. */
  readonly handle: (delivery: Delivery) => Promise<DeliveryResult> | DeliveryResult;
  /** Options that the subscriber passed. */
  readonly subscribe: SubscribeOptions;
  /** Reserves up to `count` messages. See {@link Member.take}. */
  readonly take: (count: number, signal: AbortSignal) => Promise<readonly Reserved[]>;
  /** Returns {@link Member.warnings}. */
  readonly warnings?: () => readonly string[] | undefined;
  /** Called for each new dead letter. */
  readonly buried?: () => void;
  /** Called once, when the subscription has ended. */
  readonly ended?: () => Promise<void> | void;
  /** Default retry policy. It applies to the settings that the subscriber leaves out. @default {STORED_RETRY} */
  readonly retry?: RetryPolicy | undefined;
  /**
   * The clock, and random numbers for jitter. If `platform` is given, handlers start over several ticks of the event
   * loop, so that CPU-heavy handlers do not block the renewal of reservations.
   */
  readonly system: Pick<System, "clock" | "random"> & { readonly platform?: Pick<Platform, "endOfTurn"> };
  /** Logs failures of the broker, and each dead letter. */
  readonly log: Logger;
}

/** {@link ConsumerOptions}, plus what only muon's built-in drivers provide. */
export type InternalConsumerOptions = ConsumerOptions & Pick<InternalMember, "retryShare"> & {
  /**
   * Whether a message goes back to its queue if its handler cannot begin soon. Set this only if a release uses up no
   * attempt, and costs the broker little. @default {false}
   */
  readonly releasesLateMessages?: boolean | undefined;
};

/** A message that is reserved for this subscription, and whose result has not been reported yet. */
interface HeldMessage {
  /** The latest reservation of the message. */
  reserved: Reserved;
  state: "waiting" | "running" | "succeeded" | "returning";
  /** The value of {@link Renewals.possibleExpiryCount} at the time when the message was reserved. */
  lapses: number;
  /** Whether the message is waiting or running in one of the slots that retries may use. */
  hasRetrySlot?: boolean;
  /** Releases the message if it still waits among the suspects. */
  releaseTimer?: Timer;
  /** The message's node in the linked list of held messages. */
  link?: ListNode<HeldMessage>;
  /** See {@link Delivery.setAwaitsForward}. */
  awaitsForward?: boolean;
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
  readonly #options: InternalConsumerOptions;
  readonly #logFields: { readonly topic: string; readonly queue: string | undefined };
  readonly #retryPolicy: RetryPolicy;
  readonly #pacer: Pacer;
  readonly #renewals: Renewals | undefined;
  /** Aborted when no more messages may be taken. */
  readonly #stopTakingController = new AbortController();
  /** Aborted when running handlers must be canceled. */
  readonly #cancelHandlersController = new AbortController();
  readonly #heldMessages = new LinkedList<HeldMessage>();
  /**
   * Positions of messages whose handlers succeeded after their reservations may have expired. The broker may redeliver
   * these messages.
   */
  readonly #lateSuccesses = new Set<string | number>();
  /**
   * Number of held messages whose acknowledgement has been sent but not confirmed yet. The server processes the
   * acknowledgements before the next `take`, so their concurrency slots count as free.
   */
  #pendingAckCount = 0;
  readonly #refusals: Refusals<HeldMessage>;
  readonly #takeLoop: Promise<void>;
  readonly #closed = Promise.withResolvers<undefined>();
  readonly closed: Promise<Error | undefined> = this.#closed.promise;
  /** Resolved when a message is no longer held, or the subscription stops. */
  #nextChange: PromiseWithResolvers<void> | undefined;
  #runningRetryCount = 0;
  /**
   * Whether handlers compute for so long that messages have gone back to the queue. The consumer then reserves only what
   * it starts in the next tick of the event loop, until that is its whole concurrency again.
   */
  #isOverloaded = false;
  #isRetired = false;
  #problem: Error | undefined;
  #pendingClose: Promise<void> | undefined;

  constructor(options: ConsumerOptions) {
    const { topic, subscribe, renew, lease = DEFAULT_BROKER_LEASE, system: { clock, platform }, log } =
      options;
    const logFields = this.#logFields = { topic, queue: subscribe.queue };
    const held = (): Reserved[] => this.#heldMessages.values().map(({ reserved }) => reserved);
    this.#options = options;
    this.#retryPolicy = retryPolicyOf(subscribe.retry, options.retry ?? STORED_RETRY);
    this.#pacer = new Pacer({ clock, platform, budget: Math.min(lease / 5, MAX_TICK_BUDGET) });
    this.#renewals = renew && new Renewals({ renew, heldMessages: held, lease, clock, log, logFields });
    this.#refusals = new Refusals(() => clock.now());
    this.#countRetries(0);
    this.#takeLoop = this.#run();
  }

  get problem(): Error | undefined {
    return this.#problem ?? this.#renewals?.problem;
  }

  get warnings(): readonly string[] {
    return [...this.#options.warnings?.() ?? [], ...this.#refusals.warnings];
  }

  async drain(signal?: AbortSignal): Promise<void> {
    // If the subscription has no queue, handle its remaining events before stopping, because no other subscriber
    // receives them.
    if ((this.#logFields.queue === undefined || this.#options.retiresFromQueue) && !signal?.aborted) {
      await untilAborted(this.#retire(), signal).catch(ignore);
    }
    this.#stopTaking();
    for (const held of this.#heldMessages.values()) {
      if (held.state === "waiting") void this.#releaseMessage(held);
    }
    while (this.#heldMessages.size > 0 && !signal?.aborted) {
      await untilAborted(this.#waitForChange(), signal).catch(ignore);
    }
    await this.#close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#close();
  }

  async #retire(): Promise<void> {
    if (this.#options.retire === undefined || this.#stopTakingController.signal.aborted) return;
    await this.#options.retire();
    this.#isRetired = true;
    await this.#takeLoop;
  }

  #stopTaking(): void {
    this.#stopTakingController.abort();
    this.#wake();
  }

  #close(): Promise<void> {
    return this.#pendingClose ??= (async () => {
      const { topic, system: { clock }, log } = this.#options;
      const timedOut = Promise.withResolvers<boolean>();
      const timer = clock.after(CLOSE_TIMEOUT, () => timedOut.resolve(true));
      this.#stopTaking();
      this.#cancelHandlersController.abort(
        new MuonError("canceled", `the subscription to "${topic}" was closed`),
      );
      try {
        if (await Promise.race([this.#releaseAllAndLeave(), timedOut.promise])) {
          log.warn(
            "the broker does not respond: events of this subscription may be delivered again",
            this.#logFields,
          );
        }
      } finally {
        timer.cancel();
        this.#renewals?.stop();
        this.#closed.resolve(undefined);
      }
    })();
  }

  async #releaseAllAndLeave(): Promise<void> {
    await this.#takeLoop;
    // Release the messages of running handlers too, because the handlers may never finish. If a handler does finish,
    // its event is delivered twice, which is better than losing the event.
    for (const held of this.#heldMessages.values()) {
      if (held.state === "waiting" || held.state === "running") void this.#releaseMessage(held);
    }
    while (this.#heldMessages.size > 0) await this.#waitForChange();
    this.#renewals?.stop();
    await this.#options.ended?.();
  }

  #waitForChange(): Promise<void> {
    return (this.#nextChange ??= Promise.withResolvers()).promise;
  }

  #wake(): void {
    this.#nextChange?.resolve();
    this.#nextChange = undefined;
  }

  /** Number of held messages that occupy a concurrency slot. */
  get #activeCount(): number {
    return this.#heldMessages.size - this.#refusals.countWithoutSlot;
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopTakingController;
    const { take, subscribe: { concurrency = DEFAULT_CONCURRENCY }, pipelined, system: { platform }, log } =
      this.#options;
    for (let failureCount = 0; !signal.aborted;) {
      if (this.#isOverloaded) {
        await this.#pacer.whenIdle();
        if (signal.aborted) return;
        this.#isOverloaded = this.#pacer.startsPerTick < concurrency;
      }
      const activeCount = this.#activeCount;
      const isRetired = this.#isRetired;
      const freeSlots = concurrency - activeCount + this.#pendingAckCount;
      if (freeSlots <= 0) {
        await this.#waitForChange();
        // Wait for the end of this tick of the event loop, so that other handlers that finish in the same tick free
        // their slots too.
        if (pipelined && platform) await new Promise<void>((resolve) => platform.endOfTurn(resolve));
        continue;
      }
      try {
        const count = this.#isOverloaded ? Math.min(freeSlots, this.#pacer.startsPerTick) : freeSlots;
        const takenMessages = await take(count, signal);
        if (failureCount > 0 && !signal.aborted) log.info("events are received again", this.#logFields);
        failureCount = 0;
        this.#problem = undefined;
        for (const reserved of takenMessages) this.#acceptMessage(reserved);
        if (!isRetired || takenMessages.length > 0) continue;
        // Stop only if no message is held, because a held message may block the next message with the same key.
        if (activeCount === 0) return;
        if (this.#activeCount === activeCount && !signal.aborted) await this.#waitForChange();
      } catch (error) {
        if (signal.aborted || isRetired) return;
        if (failureCount++ === 0) {
          log.error("cannot receive events from the broker; trying again", { ...this.#logFields, error });
        }
        this.#problem = MuonError.from(error);
        await this.#backOff(failureCount, signal);
      }
    }
  }

  #acceptMessage(reserved: Reserved): void {
    const { attempt, position, begin } = reserved;
    const lapseCount = this.#renewals?.possibleExpiryCount ?? 0;
    const duplicate = attempt > 1 && position !== undefined
      ? this.#heldMessages.values().find((held) =>
        held.reserved.position === position && held.state !== "returning"
      )
      : undefined;
    if (duplicate !== undefined && duplicate.state !== "succeeded") {
      return void Object.assign(duplicate, { reserved, lapses: lapseCount });
    }
    const held: HeldMessage = { reserved, state: "waiting", lapses: lapseCount };
    if (this.#heldMessages.size === 0) this.#renewals?.markHoldingStarted();
    held.link = this.#heldMessages.add(held);
    if (duplicate !== undefined || (attempt > 1 && this.#lateSuccesses.delete(position!))) {
      return void this.#completeMessage(held);
    }
    held.hasRetrySlot = attempt > 1;
    if (held.hasRetrySlot) this.#countRetries(1);
    const { attempts } = this.#retryPolicy;
    if (begin === undefined || attempt < Math.min(FIRST_SUSPECT_ATTEMPT, attempts) || attempt > attempts) {
      return this.#pacer.add({
        start: () => void this.#deliver(held),
        giveBack: this.#options.releasesLateMessages ? () => this.#releaseForOverload(held) : undefined,
      });
    }
    this.#addSuspect(held);
  }

  #releaseForOverload(held: HeldMessage): void {
    this.#isOverloaded = true;
    if (held.state === "waiting") void this.#releaseMessage(held);
  }

  #addSuspect(held: HeldMessage): void {
    const { system: { clock }, releasesLateMessages } = this.#options;
    const { attempt } = held.reserved;
    const suspects = sharedBy(clock, "suspects", () => new CrashSuspects());
    const suspect: CrashSuspect = {
      attempt,
      isLastAttempt: attempt === this.#retryPolicy.attempts,
      run: () => untilAborted(this.#deliver(held), this.#cancelHandlersController.signal).catch(ignore),
    };
    suspects.add(suspect);
    if (!releasesLateMessages) return;
    held.releaseTimer = clock.after(MAX_START_DELAY, () => {
      if (suspects.remove(suspect)) void this.#releaseMessage(held);
    });
  }

  /** Changes the number of running retries, and tells the driver how many more it may return. */
  #countRetries(change: number): void {
    const { retryShare, subscribe: { concurrency = DEFAULT_CONCURRENCY } } = this.#options;
    this.#runningRetryCount += change;
    if (retryShare) retryShare.capacity = maxRunningRetries(concurrency) - this.#runningRetryCount;
  }

  #endDelivery(held: HeldMessage, state: HeldMessage["state"]): void {
    if (held.hasRetrySlot) this.#countRetries(-1);
    held.hasRetrySlot = false;
    held.releaseTimer?.cancel();
    held.state = state;
  }

  async #deliver(held: HeldMessage): Promise<void> {
    if (held.state !== "waiting") return;
    // Release the message if its reservation may have expired: another consumer may already have handled this message,
    // and later messages with the same key.
    if (this.#stopTakingController.signal.aborted || this.#mayHaveExpired(held)) {
      return await this.#releaseMessage(held);
    }
    const { handle, system } = this.#options;
    const { topic, message, attempt, unreadable, begin } = held.reserved;
    if (unreadable !== undefined) return await this.#deadLetter(held, unreadable);
    if (attempt > this.#retryPolicy.attempts) {
      return await this.#deadLetter(held, UNKNOWN_RESULT_REASON);
    }
    held.state = "running";
    if (begin !== undefined) await this.#reportToBroker(begin);
    if (held.state !== "running") return;
    let verdict: ReturnType<typeof verdictOf> | { readonly failure: string };
    try {
      const { signal } = this.#cancelHandlersController;
      const setAwaitsForward = (awaits: boolean): void => void (held.awaitsForward = awaits);
      verdict = verdictOf(await handle({ topic, message, attempt, signal, setAwaitsForward }));
    } catch (error) {
      verdict = { failure: isError(error) ? messageOf(error) : MuonError.from(error).detail };
    }
    // Ignore the result if the subscription was closed meanwhile: closing has already released the message.
    if (held.state !== "running") return;
    this.#renewals?.catchUp();
    if (verdict === undefined) return await this.#completeMessage(held);
    if ("deadLetter" in verdict) return await this.#deadLetter(held, verdict.deadLetter);
    if (isPostponement(verdict) && held.reserved.postpone !== undefined) {
      const delay = Math.min(MAX_DELAY, Math.max(1, Math.ceil(verdict.retry)));
      return await this.#storeOutcome(held, "retry", () => held.reserved.postpone!(delay));
    }
    const reason = "failure" in verdict ? verdict.failure : "the handler asked for another delivery";
    if (attempt >= this.#retryPolicy.attempts) return await this.#deadLetter(held, reason);
    const delay = "retry" in verdict
      ? Math.min(MAX_DELAY, Math.max(0, verdict.retry))
      : retryDelay(this.#retryPolicy, attempt, system.random.next());
    await this.#storeOutcome(held, "retry", () => held.reserved.retry(delay, storableReason(reason)));
  }

  #mayHaveExpired({ lapses }: HeldMessage): boolean {
    return lapses !== (this.#renewals?.possibleExpiryCount ?? 0);
  }

  #completeMessage(held: HeldMessage): Promise<void> {
    const { position } = held.reserved;
    if (position !== undefined && this.#mayHaveExpired(held)) {
      this.#lateSuccesses.add(position);
      if (this.#lateSuccesses.size > MAX_LATE_SUCCESSES) {
        this.#lateSuccesses.delete(this.#lateSuccesses.values().next().value!);
      }
    }
    return this.#reportAndRemove(
      held,
      "succeeded",
      this.#options.pipelined ? () => this.#sendPipelinedAck(held) : () => held.reserved.done(),
    );
  }

  async #sendPipelinedAck(held: HeldMessage): Promise<void> {
    const pendingAck = held.reserved.done();
    this.#pendingAckCount++;
    this.#wake();
    try {
      await pendingAck;
    } finally {
      this.#pendingAckCount--;
    }
  }

  #releaseMessage(held: HeldMessage): Promise<void> {
    const hasBegun = held.state === "running" && !held.awaitsForward;
    return this.#reportAndRemove(held, "returning", () => held.reserved.release({ begun: hasBegun }));
  }

  #deadLetter(held: HeldMessage, rawReason: string): Promise<void> {
    const { log, buried } = this.#options;
    const reserved: InternalReserved = held.reserved;
    const { message, attempt } = reserved;
    const attemptCount = Math.min(attempt, this.#retryPolicy.attempts);
    const reason = storableReason(rawReason);
    const logFields = {
      ...this.#logFields,
      id: message.id,
      attempts: attemptCount,
      reason,
      trace: traceOfEvent(message),
    };
    return this.#storeOutcome(held, "dead letter", async () => {
      try {
        await reserved.giveUp(reason, attemptCount);
      } catch (error) {
        const canWait = this.#refusals.hasRoomFor(held) && !(error instanceof ImpossibleLetter);
        if (isOutage(error) || canWait) throw error;
        await reserved.retry(PARKED_DELAY);
        this.#refusals.recordRequeued(error, PARKED_DELAY);
        return log.error("event is refused as a dead letter, and stays in its queue", {
          ...logFields,
          error,
        });
      }
      this.#refusals.recordDeadLetter(held);
      buried?.();
      if (!reserved.wasRejected) return log.error("event became a dead letter", logFields);
      log.error(
        "event was rejected to the server, which keeps it only if its queue has a dead letter exchange",
        logFields,
      );
    });
  }

  /**
   * Repeats the request that stores a retry or a dead letter until the request succeeds. Other messages are handled
   * meanwhile.
   */
  async #storeOutcome(
    held: HeldMessage,
    outcome: FailureOutcome,
    request: () => Promise<void> | void,
  ): Promise<void> {
    const { reserved } = held;
    this.#endDelivery(held, "returning");
    for (let failureCount = 1;; failureCount++) {
      try {
        await request();
        break;
      } catch (error) {
        // While draining, keep trying if the server is unreachable. Stop trying if the server refuses, because only an
        // operator can fix a refusal.
        const { signal } = isOutage(error) ? this.#cancelHandlersController : this.#stopTakingController;
        if (this.#refusals.isEmpty) {
          this.#options.log.error(RESULT_NOT_STORED_MESSAGE, {
            ...this.#logFields,
            id: reserved.message.id,
            error,
          });
        }
        this.#refusals.add(held, { outcome, error, bytes: reserved.message.body.length });
        this.#wake();
        if (signal.aborted) {
          // Release the message without counting the attempt. Otherwise the next consumer could store the dead letter
          // without the real reason.
          if (!isOutage(error)) await this.#reportToBroker(() => reserved.release({ begun: false }), signal);
          break;
        }
        await this.#backOff(failureCount, signal, isOutage(error) ? OUTAGE_BACKOFF : REFUSAL_BACKOFF);
      }
    }
    this.#refusals.delete(held);
    this.#heldMessages.delete(held.link!);
    this.#wake();
  }

  async #reportAndRemove(
    held: HeldMessage,
    state: HeldMessage["state"],
    sendReport: () => Promise<void> | void,
  ): Promise<void> {
    this.#endDelivery(held, state);
    await this.#reportToBroker(sendReport);
    this.#heldMessages.delete(held.link!);
    this.#wake();
  }

  /**
   * Repeats a report to the broker until the report succeeds, so that a temporary failure, such as a full disk, does
   * not cause a handled message to be redelivered.
   */
  async #reportToBroker(
    sendReport: () => Promise<void> | void,
    signal: AbortSignal = this.#cancelHandlersController.signal,
  ): Promise<void> {
    for (let failureCount = 1;; failureCount++) {
      try {
        return await sendReport();
      } catch (error) {
        if (failureCount === 1 || signal.aborted) {
          this.#options.log.error(RESULT_NOT_STORED_MESSAGE, { ...this.#logFields, error });
        }
        if (signal.aborted) return;
        await this.#backOff(failureCount, signal);
      }
    }
  }

  #backOff(
    failureCount: number,
    signal: AbortSignal,
    policy: typeof OUTAGE_BACKOFF = OUTAGE_BACKOFF,
  ): Promise<void> {
    const { clock, random } = this.#options.system;
    return sleep(clock, retryDelay(policy, failureCount, random.next()), { signal, background: true }).catch(
      ignore,
    );
  }
}

function ignore(): void {}
