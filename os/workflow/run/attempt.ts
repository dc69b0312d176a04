/**
 * One attempt of a step or of an undo: its context, its span, its timeout, and the fact that it results in.
 *
 * @module
 */

import { retryDelay } from "../../../runtime/broker/delivery_policy.ts";
import { ACCOUNT, CARRIED, decodeAccount } from "../../../runtime/events/event_credentials.ts";
import type { JobHost } from "../../../runtime/mesh/jobs.ts";
import { declaredOf } from "../../../runtime/model/declared_detail.ts";
import { MuonError, type Status, valueText } from "../../../runtime/model/errors.ts";
import { hasUnknownOutcome } from "../../../runtime/model/own_errors.ts";
import { Metadata } from "../../../runtime/model/metadata.ts";
import type { SpanEnd } from "../../../runtime/model/span.ts";
import { isSampled, TRACEPARENT } from "../../../runtime/model/trace.ts";
import { joinSpan } from "../../../runtime/server/call_span.ts";
import { unwrapAbort } from "../../../runtime/system/causes.ts";
import { type Carrier, ServerCall } from "../../../runtime/server/server_call.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { digest } from "../../responses/digest.ts";
import { isFailure } from "../../responses/failures.ts";
import { CAUSE, type HasCause } from "../client.ts";
import type { EngineParts } from "../parts.ts";
import {
  decode,
  encodeError,
  encodeValue,
  ERROR_ID,
  isPlainObject,
  loggable,
  reasonOf,
  type StartFact,
  type TaskFact,
} from "../replay/facts.ts";
import { labelOf, type Step } from "../replay/tasks.ts";
import type { Head } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";
import { isDeliberate } from "./uncaught_faults.ts";

/** The run that an attempt belongs to. */
export interface AttemptScope {
  /** What all parts of the engine share. */
  readonly parts: EngineParts;
  /** The method, and what the context of a step needs. */
  readonly host: JobHost;
  /** The id under which the run is stored. */
  readonly id: string;
  /** Has the metadata and the account that steps inherit. */
  readonly start: StartFact;
  /** As the option of the workflow. */
  readonly onFault: "block" | "fail" | undefined;
  /** Whether the run has the rules of the edition for errors. */
  readonly judgesErrors: boolean;
  /** As the field of the head. */
  readonly newKeys: Head["newKeys"];
}

/** With these, the called service lacks a deploy, or this service lacks valid credentials. */
const SETUP_FAULTS: readonly Status[] = ["unimplemented", "unauthenticated"];
/** The most characters of an error that a span gets. */
const MAX_DETAIL = 10_000;

/** The context of a step. Its log names the run and the step, where that of an event names a topic. */
class StepContext extends ServerCall implements HasCause {
  [CAUSE]: string | undefined;
  readonly #log: () => Logger;

  constructor({ parts, host, id, start }: AttemptScope, step: Step, carrier: Carrier) {
    const { member, settings: { errors } } = parts.workflow;
    super(host.server, {
      service: host.service,
      definition: { name: member, member, idempotent: true, errors },
      endpoint: member,
      kind: "event",
      input: undefined,
      metadata: Metadata.trusted(new Map(start.metadata)),
      carrier,
    });
    this.#log = () => parts.log.with({ run: publicId(id), [step.type]: step.name, trace: this.traceId });
    if (start.account === undefined) return;
    this.values.set(ACCOUNT, decodeAccount(start.account));
    this.values.set(CARRIED, {
      account: start.account,
      forwards: host.service.forward.includes("authorization"),
    });
  }

  override get log(): Logger {
    return this.#log();
  }
}

/** An attempt that has not ended. */
export class Attempt implements Carrier {
  readonly peer = { address: "workflow" };
  readonly deadline: number | undefined;
  /** Whether it has ended with a fault that blocks its run. */
  blocksRun = false;
  /** Whether that block must last until `resume`, because a call of the step may have taken effect. */
  needsOperator = false;
  /** Whether `once` has refused a call of the step, because an earlier call may have taken effect. */
  hasUnknownOutcome = false;
  readonly #scope: AttemptScope;
  readonly #step: Step;
  readonly #ended = Promise.withResolvers<unknown>();
  #controller: AbortController | undefined;
  #onFirstUse: (() => void) | undefined;

  constructor(scope: AttemptScope, step: Step) {
    this.#scope = scope;
    this.#step = step;
    this.deadline = step.timeout === Infinity ? undefined : scope.parts.system.clock.now() + step.timeout;
  }

  /** Created when it is first read, as a signal costs more than an empty step. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) this.#onFirstUse?.();
    return (this.#controller ??= new AbortController()).signal;
  }

  /** Calls back once the work uses its signal, or now if it has done so. Until then, an abort cannot stop the work. */
  whenAbortable(callback: () => void): void {
    if (this.#controller === undefined) this.#onFirstUse = callback;
    else callback();
  }

  /** Asks the work to end. */
  abort(reason: MuonError): void {
    (this.#controller ??= new AbortController()).abort(reason);
  }

  /** Asks the work to end, and waits no longer for it. */
  giveUp(reason: MuonError): void {
    this.#ended.reject(reason);
    this.abort(reason);
  }

  /** Does the work, and returns what to record. Never rejects. */
  async run(): Promise<TaskFact> {
    const { parts: { system: { clock }, workflow }, host: { recorder } } = this.#scope;
    const { type, name, timeout } = this.#step;
    const ctx = new StepContext(this.#scope, this.#step, this);
    const traceparent = ctx.metadata.get(TRACEPARENT)!;
    const endpoint = `${workflow.member}/${type === "undo" ? "undo " : ""}${name}`;
    const what = { kind: "server", service: workflow.service, endpoint } as const;
    if (recorder?.samples(isSampled(traceparent))) {
      joinSpan(ctx, recorder.open(what, traceparent, ctx.metadata));
    }
    const began = Math.floor(clock.wall());
    const timer = timeout === Infinity ? undefined : clock.after(timeout, () => {
      const message = `The timeout of ${labelOf(this.#step)} is over after ${timeout} ms`;
      this.giveUp(new MuonError("deadline_exceeded", message, { id: ERROR_ID }));
    });
    let end: SpanEnd = {};
    let failure: unknown;
    let hasReturned = false;
    try {
      (ctx.span?.within?.(() => this.#work(ctx)) ?? this.#work(ctx)).then(
        this.#ended.resolve,
        this.#ended.reject,
      );
      clock.track?.(this.#ended.promise);
      const output = await this.#ended.promise;
      hasReturned = true;
      const value = type === "undo" ? undefined : encodeValue(output, `output of ${labelOf(this.#step)}`);
      return { kind: "ok", type, name, began, time: Math.floor(clock.wall()), value };
    } catch (thrown) {
      const error = MuonError.from(thrown);
      failure = this.#controller === undefined ? thrown : unwrapAbort(thrown, this.#controller.signal);
      const shown = failure === thrown ? error : MuonError.from(failure);
      end = { status: shown.status, detail: shown.detail.slice(0, MAX_DETAIL) };
      ctx.log.warn(`${type} failed`, {
        attempt: this.#step.failures + 1,
        error: loggable(failure),
        ...hintFor(thrown),
      });
      if (ctx.span === undefined) recorder?.keep({ ...what, ...end, ms: clock.wall() - began }, traceparent);
      this.hasUnknownOutcome = hasUnknownOutcome(error);
      this.blocksRun = this.#isBlockedBy(error, hasReturned);
      this.needsOperator = this.blocksRun && this.#scope.judgesErrors && this.hasUnknownOutcome;
      return {
        ...this.#factOf(error, () => this.#chosenPause(thrown, ctx.log)),
        began,
        reason: reasonOf(thrown),
        ...this.needsOperator && { neededOperator: true },
      };
    } finally {
      timer?.cancel();
      ctx.span?.end(end, failure);
    }
  }

  async #work(ctx: StepContext): Promise<unknown> {
    const { parts: { workflow }, id, start, newKeys } = this.#scope;
    const { type, name, work, undo, output, failures } = this.#step;
    const keyOf = (type: Step["type"]): string => {
      const round = newKeys?.[`${type} ${name}`];
      const task = round === undefined ? [type, name] : [type, name, round];
      return digest(workflow.service, workflow.member, id, start.seed ?? start.time, ...task);
    };
    const attempt = { key: keyOf(type), attempt: failures + 1 };
    ctx[CAUSE] = attempt.key;
    return await (type === "step"
      ? work(ctx, attempt)
      : undo!(ctx, decode(output), { ...attempt, stepKey: keyOf("step") }));
  }

  /** @param hasReturned Whether the work has succeeded, so that the error is about its output. */
  #isBlockedBy(error: MuonError, hasReturned: boolean): boolean {
    const { type, retry, failures, hasOwnAttempts, neededOperator } = this.#step;
    const isLast = failures + 1 >= retry.attempts;
    if (this.#scope.onFault !== "block") return false;
    // A `catch` would take such an error for a refusal, and might charge another card.
    const isUnknown = this.#scope.judgesErrors && this.hasUnknownOutcome && !isDeliberate(error);
    // Otherwise each `resume` would use up an attempt, until the last one throws.
    if (isLast && hasOwnAttempts) return isUnknown && neededOperator === true;
    // Any other error of an undo is recorded, and the run then waits for `resume`.
    if (type === "undo") return isLast && isFailure(error) && !this.hasUnknownOutcome;
    if (isFailure(error)) return isLast;
    if (isUnknown) return true;
    // A value that a schema refuses is seldom an answer: a field is misspelt, or two services have different releases.
    const isMisfit = error.details?.some((detail) => detail.type === "muon.Issues") === true;
    return hasReturned ||
      ((isMisfit || SETUP_FAULTS.includes(error.status)) && declaredOf(error) === undefined);
  }

  #factOf(error: MuonError, chosenPause: () => number | undefined): TaskFact {
    const { clock, random } = this.#scope.parts.system;
    const { type, name, retry, failures } = this.#step;
    const time = Math.floor(clock.wall());
    // The head says when a blocked run is tried again, so the step is due as soon as the run is resumed.
    if (this.blocksRun) return { kind: "retry", type, name, time, until: time };
    if (!isFailure(error) || failures + 1 >= retry.attempts) {
      return { kind: "error", type, name, time, value: encodeError(error) };
    }
    // Beyond 2 ** 1023, a backoff of 0 would give NaN.
    const pause = chosenPause() ?? retryDelay(retry, Math.min(failures + 1, 1_000), random.next());
    return { kind: "retry", type, name, time, until: time + Math.ceil(pause) };
  }

  /** The pause may come from the header of another server, so a wrong value must not stop the step. */
  #chosenPause(thrown: unknown, log: Logger): number | undefined {
    try {
      const pause = this.#step.retryAfter?.(thrown);
      if (pause === undefined || Number.isFinite(pause)) return pause && Math.max(0, pause);
      throw new RangeError(`It must return a number of ms, or undefined: it returned ${valueText(pause)}`);
    } catch (error) {
      log.warn("retryAfter has failed; the step gets its usual pause", { error: loggable(error) });
      return undefined;
    }
  }
}

/** Says what the method will not see of an error. Giving it more would change what existing methods do. */
function hintFor(thrown: unknown): { readonly hint?: string } {
  const isSubclass = thrown instanceof MuonError && thrown.constructor !== MuonError;
  if (!isSubclass && !isPlainObject(thrown)) return {};
  return { hint: "the method gets a MuonError without these fields; to pass data, throw a declared error" };
}
