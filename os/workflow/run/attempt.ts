/**
 * One attempt of a step or of an undo: its context, its span, its timeout, and the journal entry that records its
 * result.
 *
 * @module
 */

import { retryDelay } from "../../../runtime/broker/rules.ts";
import type { CallRepeater } from "../../../runtime/client/client.ts";
import { MuonError, valueText } from "../../../runtime/base/model/errors.ts";
import { KEY_LIFETIME, KEY_MAY_BE_FORGOTTEN } from "../../../runtime/base/model/idempotency.ts";
import { hasUnknownOutcome } from "../../../runtime/base/model/own_errors.ts";
import type { SpanEnd } from "../../../runtime/base/model/span.ts";
import { isSampled, TRACEPARENT } from "../../../runtime/base/model/trace.ts";
import { MAX_DELAY } from "../../../runtime/base/system/clock.ts";
import { joinSpan } from "../../../runtime/server/server.ts";
import { unwrapAbort } from "../../../runtime/base/log/causes.ts";
import type { Carrier } from "../../../runtime/server/server_call.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { digest } from "../../responses/digest.ts";
import { isUnexpectedFailure } from "../../responses/failures.ts";
import { MAX_TTL } from "../../store/kv.ts";
import {
  decode,
  encodeError,
  encodeValue,
  isPlainObject,
  type JournalTaskEntry,
  reasonTextOf,
  toLoggableError,
  WORKFLOW_ERROR_ID,
} from "../replay/journal_entries.ts";
import { type Step, stepDeadlineOf, taskLabelOf } from "../replay/tasks.ts";
import type { RunRecord } from "../store/run_record.ts";
import { isResumedAfterLimit, timeLimitError } from "./idle_steps.ts";
import { StepContext, type StepScope } from "./step_context.ts";
import { isDeliberate, isDeniedCall, isSetupFault } from "./uncaught_faults.ts";

/** The run that an attempt belongs to. */
export interface AttemptScope extends StepScope {
  /** The run's effective `onFault` setting. */
  readonly onFault: "block" | "fail";
  /** Whether only a deliberate error may fail the run. */
  readonly failsOnlyOnDeliberateErrors: boolean;
  /** How often an operator has given each task a new key, from the run record. */
  readonly newKeys: RunRecord["newKeys"];
  /** The last resumption of the run, from the run record. */
  readonly resumed: RunRecord["resumed"];
  /** Takes the progress that the step reports, as JSON. */
  readonly onProgress: (json: string) => void;
}

/** The maximum length of an error message in a span. */
const MAX_SPAN_DETAIL_LENGTH = 10_000;
/** The shortest time that a step's idempotency keys outlast its planned retries, in ms, for an outage or an operator. */
const MIN_KEY_RESERVE = 30 * 86_400_000;

/** An attempt that has not ended. */
export class RunningAttempt implements Carrier, CallRepeater {
  readonly peer = { address: "workflow" };
  readonly deadline: number | undefined;
  /** Whether the attempt has ended with a fault that blocks its run. */
  blocksRun = false;
  /** Whether the run must stay blocked until an operator resumes it, because a call of the step may have taken effect. */
  needsOperator = false;
  /** Whether `once` has refused a call of the step, because an earlier call may have taken effect. */
  hasUnknownOutcome = false;
  /** Why the attempt was aborted. From then on, only its conditional writes succeed. */
  revocation: MuonError | undefined;
  /** The key of the step, once its work has begun. */
  cause: string | undefined;
  readonly repeater: CallRepeater = this;
  #hasSentKeys = false;
  readonly #scope: AttemptScope;
  readonly #step: Step;
  /** The time after which the attempt is aborted, in ms: the step's timeout, or what is left of its time limit. */
  readonly #timeout: number;
  /** Whether the step's time limit determines the timeout. */
  readonly #endsWithLimit: boolean;
  /** Whether `resume` has begun the attempt during the step's back-off. Such an attempt does not count. */
  readonly #isEarly: boolean;
  /** Whether the attempt has failed at or after the end of the step's time limit. */
  #isOutOfTime = false;
  readonly #result = Promise.withResolvers<unknown>();
  #controller: AbortController | undefined;
  #onSignalFirstRead: (() => void) | undefined;

  constructor(scope: AttemptScope, step: Step) {
    this.#scope = scope;
    this.#step = step;
    const { clock } = scope.dependencies.system;
    this.#isEarly = step.until !== undefined && step.until > clock.wall();
    const timeLeft = isResumedAfterLimit(step, scope.resumed)
      ? step.timeLimit!
      : Math.max(0, stepDeadlineOf(step) - clock.wall());
    this.#endsWithLimit = timeLeft <= Math.min(step.timeout, MAX_DELAY);
    this.#timeout = this.#endsWithLimit ? timeLeft : step.timeout;
    this.deadline = this.#timeout === Infinity ? undefined : clock.now() + this.#timeout;
  }

  /**
   * The attempt's abort signal. It is created on first use, because creating a signal costs more than running an empty
   * step.
   */
  get signal(): AbortSignal {
    if (this.#controller === undefined) this.#onSignalFirstRead?.();
    return (this.#controller ??= new AbortController()).signal;
  }

  /**
   * Calls `callback` when the step's work first reads its signal, or immediately if it already has. Until then, an
   * abort cannot stop the work.
   */
  whenAbortable(callback: () => void): void {
    if (this.#controller === undefined) this.#onSignalFirstRead = callback;
    else callback();
  }

  /** Aborts the signal of the step's work. The attempt still waits for the work to end. */
  abort(reason: MuonError): void {
    this.revocation ??= reason;
    (this.#controller ??= new AbortController()).abort(reason);
  }

  /** Aborts the signal of the step's work, and fails the attempt without waiting for the work. */
  abandon(reason: MuonError): void {
    this.#result.reject(reason);
    this.abort(reason);
  }

  /**
   * Asks the called service to remember a key for as long as the step can be retried. No time covers an operator or each
   * `retryAfter`, so a later attempt says that it is late, and `once` then refuses a key that it does not know.
   */
  metadataForKey(): Record<string, string> {
    this.#hasSentKeys = true;
    const { sentKeys } = this.#step;
    const isLate = sentKeys?.newKeyCount === this.#newKeyCount &&
      this.#scope.dependencies.system.clock.wall() >= sentKeys.expires;
    return { [KEY_LIFETIME]: String(this.#keyLifetime), ...isLate && { [KEY_MAY_BE_FORGOTTEN]: "true" } };
  }

  /** The pauses between all attempts, and then the time in which a failed run can be retried, in ms. */
  get #keyLifetime(): number {
    const { attempts, maxBackoff } = this.#step.retry;
    // Count one pause for a step with endless attempts, because each repeat renews its keys.
    const pauses = maxBackoff * (attempts === Infinity ? 1 : attempts - 1);
    const reserve = Math.max(MIN_KEY_RESERVE, this.#scope.dependencies.workflow.settings.retention);
    return Math.min(Math.ceil(pauses + reserve), MAX_TTL);
  }

  get #newKeyCount(): number {
    return this.#scope.newKeys?.[`${this.#step.type} ${this.#step.name}`] ?? 0;
  }

  /** Runs the step's work, and returns the journal entry to record. Never rejects. */
  async run(): Promise<JournalTaskEntry> {
    const { dependencies: { system: { clock }, workflow }, host: { recorder } } = this.#scope;
    const { type, name } = this.#step;
    const ctx = new StepContext(this.#scope, this.#step, this);
    ctx.onProgress = this.#scope.onProgress;
    const traceparent = ctx.metadata.get(TRACEPARENT)!;
    const endpoint = `${workflow.member}/${type === "undo" ? "undo " : ""}${name}`;
    const spanInfo = { kind: "server", service: workflow.service, endpoint } as const;
    if (recorder?.samples(isSampled(traceparent))) {
      joinSpan(ctx, recorder.open(spanInfo, traceparent, ctx.metadata));
    }
    const beganAt = Math.floor(clock.wall());
    const timer = this.#timeout === Infinity
      ? undefined
      : clock.after(this.#timeout, () => this.#onTimeout());
    let spanEnd: SpanEnd = {};
    let failure: unknown;
    let hasReturned = false;
    try {
      (ctx.span?.within?.(() => this.#runWork(ctx)) ?? this.#runWork(ctx)).then(
        this.#result.resolve,
        this.#result.reject,
      );
      clock.track?.(this.#result.promise);
      const output = await this.#result.promise;
      hasReturned = true;
      const value = type === "undo" ? undefined : encodeValue(output, `output of ${taskLabelOf(this.#step)}`);
      return { kind: "ok", type, name, began: beganAt, time: Math.floor(clock.wall()), value };
    } catch (thrown) {
      const error = MuonError.from(thrown);
      failure = this.#controller === undefined ? thrown : unwrapAbort(thrown, this.#controller.signal);
      const reportedError = failure === thrown ? error : MuonError.from(failure);
      spanEnd = {
        status: reportedError.status,
        detail: reportedError.detail.slice(0, MAX_SPAN_DETAIL_LENGTH),
      };
      ctx.log.warn(`${type} failed`, {
        attempt: this.#step.failedAttemptCount + 1,
        error: toLoggableError(failure),
        ...hintFor(thrown),
      });
      if (ctx.span === undefined) {
        recorder?.keep({ ...spanInfo, ...spanEnd, ms: clock.wall() - beganAt }, traceparent);
      }
      this.#isOutOfTime ||= clock.wall() >= stepDeadlineOf(this.#step);
      this.hasUnknownOutcome = hasUnknownOutcome(error);
      this.blocksRun = this.#isBlockedBy(error, hasReturned);
      this.needsOperator = this.blocksRun && this.#scope.failsOnlyOnDeliberateErrors &&
        this.hasUnknownOutcome;
      return {
        ...this.#failureEntryOf(error, () => this.#customRetryDelay(thrown, ctx.log)),
        began: beganAt,
        reason: reasonTextOf(thrown),
        ...this.#isEarly && { isUncounted: true },
        ...this.needsOperator && { neededOperator: true },
        ...this.#hasSentKeys &&
          { sentKeys: { expires: beganAt + this.#keyLifetime, newKeyCount: this.#newKeyCount } },
      };
    } finally {
      // Ignore the reports of work that outlives its attempt, because they would overwrite those of the next attempt.
      ctx.onProgress = undefined;
      timer?.cancel();
      ctx.span?.end(spanEnd, failure);
    }
  }

  #onTimeout(): void {
    this.#isOutOfTime = this.#endsWithLimit;
    if (this.#endsWithLimit) return this.abandon(timeLimitError(this.#step));
    const message = `The timeout of ${taskLabelOf(this.#step)} is over after ${this.#timeout} ms`;
    this.abandon(new MuonError("deadline_exceeded", message, { id: WORKFLOW_ERROR_ID }));
  }

  /** Whether the step has used up its attempts with this attempt. */
  get #isLastAttempt(): boolean {
    return !this.#isEarly && this.#step.failedAttemptCount + 1 >= this.#step.retry.attempts;
  }

  async #runWork(ctx: StepContext): Promise<unknown> {
    const { dependencies: { workflow }, id, start, newKeys } = this.#scope;
    const { type, name, work, undo, output, failedAttemptCount } = this.#step;
    const stepKeyOf = (type: Step["type"]): string => {
      const newKeyCount = newKeys?.[`${type} ${name}`];
      const taskIdentity = newKeyCount === undefined ? [type, name] : [type, name, newKeyCount];
      return digest(workflow.service, workflow.member, id, start.seed ?? start.time, ...taskIdentity);
    };
    const attempt = { key: stepKeyOf(type), attempt: failedAttemptCount + 1 };
    this.cause = attempt.key;
    return await (type === "step"
      ? work(ctx, attempt)
      : undo!(ctx, decode(output), { ...attempt, stepKey: stepKeyOf("step") }));
  }

  /** @param hasReturned Whether the work itself has succeeded, so that the error concerns its output. */
  #isBlockedBy(error: MuonError, hasReturned: boolean): boolean {
    const { type, hasExplicitAttemptLimit, neededOperator } = this.#step;
    const isLastAttempt = this.#isLastAttempt;
    if (this.#scope.onFault !== "block") return false;
    // Only a deliberate error may reach the method. A `catch` would mistake any other for a refusal, and might, for
    // example, charge another card. And once a `catch` or `finally` has run a step, this step could never run again.
    const isFault = this.#scope.failsOnlyOnDeliberateErrors &&
      (!isDeliberate(error) || this.#isRefusedCaller(error));
    // If the step has already needed an operator, an unknown outcome blocks the run even after the last attempt.
    // Otherwise each `resume` would use up an attempt, until the last attempt throws.
    if (this.#isOutOfTime || (isLastAttempt && hasExplicitAttemptLimit)) {
      return isFault && this.hasUnknownOutcome && neededOperator === true;
    }
    // Any other error of an undo is recorded, and the run then waits for `resume`.
    if (type === "undo") return isLastAttempt && isUnexpectedFailure(error) && !this.hasUnknownOutcome;
    if (isUnexpectedFailure(error)) return isLastAttempt;
    return isFault || hasReturned || isSetupFault(error);
  }

  /** Whether a service has refused this caller. That usually comes from a guard, and says nothing about the run. */
  #isRefusedCaller(error: MuonError): boolean {
    const { start, failsOnlyOnDeliberateErrors } = this.#scope;
    return start.isStrict === true && failsOnlyOnDeliberateErrors && isDeniedCall(error);
  }

  #failureEntryOf(error: MuonError, customRetryDelay: () => number | undefined): JournalTaskEntry {
    const { clock, random } = this.#scope.dependencies.system;
    const { type, name, retry, failedAttemptCount } = this.#step;
    const time = Math.floor(clock.wall());
    const deadline = stepDeadlineOf(this.#step);
    // Record a refusal of this caller as muon's own, so that it is not deliberate in any replay.
    const errorField = (): Pick<JournalTaskEntry, "value"> => ({
      value: encodeError(error, this.#isRefusedCaller(error) ? "refused" : undefined),
    });
    // Make the step due immediately, so that it runs as soon as the run is resumed. The run record determines when a
    // blocked run is tried again.
    if (this.blocksRun) {
      return { kind: "retry", type, name, time, until: time, ...deadline < Infinity && errorField() };
    }
    if (!isUnexpectedFailure(error) || this.#isLastAttempt || this.#isOutOfTime) {
      return { kind: "error", type, name, time, ...errorField() };
    }
    // An early attempt leaves the time of the next attempt as it was.
    // Cap the attempt number, because the backoff factor overflows beyond 2 ** 1023, and a backoff of 0 would then give
    // NaN.
    const delay = customRetryDelay() ??
      (this.#isEarly
        ? Math.max(0, this.#step.until! - time)
        : retryDelay(retry, Math.min(failedAttemptCount + 1, 1_000), random.next()));
    const until = Math.min(time + Math.ceil(delay), deadline);
    return { kind: "retry", type, name, time, until, ...until === deadline && errorField() };
  }

  /**
   * Returns the delay that the step's `retryAfter` chooses. An invalid value is logged and ignored, because it may come
   * from another server's header, and must not stop the step.
   */
  #customRetryDelay(thrown: unknown, log: Logger): number | undefined {
    try {
      const delay = this.#step.retryAfter?.(thrown);
      if (delay === undefined || Number.isFinite(delay)) return delay && Math.max(0, delay);
      throw new RangeError(`It must return a number of ms, or undefined: it returned ${valueText(delay)}`);
    } catch (error) {
      log.warn("retryAfter has failed; the step gets its usual pause", { error: toLoggableError(error) });
      return undefined;
    }
  }
}

/**
 * Returns a log hint if the error has fields that the method will not receive. They are not passed on, because that
 * would change what existing methods do.
 */
function hintFor(thrown: unknown): { readonly hint?: string } {
  const isSubclass = thrown instanceof MuonError && thrown.constructor !== MuonError;
  if (!isSubclass && !isPlainObject(thrown)) return {};
  return { hint: "the method gets a MuonError without these fields; to pass data, throw a declared error" };
}
