/**
 * A call that a client makes. {@link ClientCall} owns its state, and each transition is one of its methods:
 *
 * ```text
 * start ─▶ waiting ── #deliver a value, or #fail ──────────────────────────────▶ over
 *             └────── #deliver a stream ─▶ streaming ── its trailer, or #fail ─▶ over
 * ```
 *
 * `cancel` leads to `#fail` from each state. While the caller waits, the call makes attempts, inside its interceptors:
 *
 * ```text
 * #startAttempts ─▶ pick a node ─▶ #beginAttempt ─▶ send ─▶ output ─▶ #resolve ─▶ #deliver
 *                        ▲                           │
 *                        └── retry ── #beforeRetry ◀─┘ error
 *                                          └── no retry ─▶ #reject ─▶ #fail
 * ```
 *
 * The other objects of a call report to it, or obey it. An `Attempt` talks to one node, `FailedAttempts` decides about
 * retries, `CallLifetime` watches the deadline and the signals, and `PendingCall` is the caller's promise.
 *
 * @module
 */

import { Values } from "../../base/model/context.ts";
import type { Kind } from "../../base/model/definition.ts";
import { isEndlessStreamStop, leftEndless } from "../../base/model/endless.ts";
import { errorReason, MuonError, type Where } from "../../base/model/errors.ts";
import { generatedKeyOf, hasChosenKey, IDEMPOTENCY_KEY } from "../../base/model/idempotency.ts";
import type { Invocation } from "../../base/model/interceptor.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Node } from "../../base/model/record/record.ts";
import { isRenewal } from "../../base/model/renewal.ts";
import type { Resource } from "../../base/model/resource.ts";
import { type Traced, TRACEPARENT } from "../../base/model/trace.ts";
import { uuid } from "../../base/system/entropy.ts";
import { CALLER_ERRORS } from "../../selector/registry_selector.ts";
import type { Pick } from "../../selector/selector.ts";
import type { CallHandle } from "../../transport/transport.ts";
import { isStream, untilAborted } from "../../base/util/async.ts";
import { Attempt, type AttemptedCall } from "./attempt.ts";
import { CallLifetime, type EndableCall } from "./call_lifetime.ts";
import { errorForCaller } from "./callers.ts";
import type { CallPlan } from "./client_core.ts";
import { FailedAttempts, type RetriedCall } from "./failed_attempts.ts";
import { explainedTimeout } from "./inputs.ts";
import type { MadeCall } from "./made_calls.ts";
import { PassedInput } from "./passed_input.ts";
import { type Answers, canceled } from "../pending_call.ts";
import { missingError, selectorOf, tryPickNode, waitAndPickNode } from "./pick_node.ts";
import {
  furtherCalls,
  isInterruption,
  isReopened,
  isRepeatable,
  type OpenedStream,
  ReopenedStream,
} from "./reopened_stream.ts";
import { mayRetry } from "./retries.ts";
import { choosesNode, type Route, whereOf } from "./target.ts";

/** An attempt that still waits for a busy node, while the call tries other nodes. */
interface OpenAttempt {
  readonly attempt: Attempt;
  readonly response: Promise<unknown>;
  /** Aborted when the handler of this attempt has responded, or when the call has ended. */
  readonly signal: AbortSignal;
  /** Whether the call has made this attempt its current attempt again. */
  isResumed: boolean;
}

/** One call of a client, with all its attempts. Interceptors get it as their {@link Invocation}. */
export class ClientCall implements Invocation, CallHandle, EndableCall, AttemptedCall, RetriedCall {
  readonly side = "client";
  readonly context: undefined = undefined;
  metadata: Metadata = Metadata.EMPTY;
  attempt = 0;
  filters: Invocation["filters"] = undefined;
  weights: Invocation["weights"] = undefined;
  readonly #plan: CallPlan;
  readonly #passed: PassedInput;
  readonly #life: CallLifetime;
  #values: Values | undefined = undefined;

  /**
   * What the caller has got. Attempts do not depend on it, because an interceptor may respond by itself and call `next`
   * in the background.
   */
  #state: "waiting" | "streaming" | "over" = "waiting";
  /** Why the call was canceled, if it was. No attempt is sent after that. */
  #ended: MuonError | undefined = undefined;
  #abortController: AbortController | undefined = undefined;
  /** The current attempt, or `undefined` while its node is being picked. */
  #current: Attempt | undefined = undefined;
  #route: Route | undefined = undefined;
  #failedAttempts: FailedAttempts | undefined = undefined;
  #openAttempt: OpenAttempt | undefined = undefined;
  #movedFrom: Attempt | undefined = undefined;
  /** Takes the place of the attempt's stream, if the method is endless or resumable. */
  #reopened: ReopenedStream | undefined = undefined;
  /** Settles the promise that `run` returned to the call's interceptors. */
  #outcome: PromiseWithResolvers<unknown> | undefined = undefined;
  /** Whether `send` has not returned yet. */
  #sending = false;

  constructor(plan: CallPlan) {
    this.#plan = plan;
    this.#life = new CallLifetime(this, plan);
    this.#passed = new PassedInput(plan);
    const { aroundCall, aroundAttempt } = plan.client;
    // An interceptor may spread the invocation, which copies only its own properties.
    if ((aroundCall ?? aroundAttempt) !== undefined) Object.defineProperty(this, "input", OWN_INPUT);
  }

  // The transitions of the call.

  /**
   * Starts the call. The pending call gets the result.
   *
   * @throws {TypeError} If the metadata is invalid.
   */
  start(): void {
    const { client, options, parent, target } = this.#plan;
    if (options?.metadata !== undefined) this.metadata = target.metadata(options.metadata);
    if (options?.idempotencyKey !== undefined) this.#setKey(options.idempotencyKey);
    try {
      if (parent !== undefined) this.metadata = parent.forwarded.with(this.metadata);
      this.#life.listen();
      if (this.#ended !== undefined) return;
      if (client.aroundCall === undefined) return this.#startAttempts(this.#life.began);
      this.#life.limit(this.endpoint);
      this.#life.watch();
      Promise.resolve(client.aroundCall(this)).then(
        (output) => this.#deliver(output),
        (error) => this.#fail(error),
      );
    } catch (error) {
      this.#fail(error);
    }
  }

  /** The call has succeeded. The caller gets the output. */
  #deliver(output: unknown): void {
    this.#passed.forget();
    const answers = this.#reopened ?? this.#current?.answers;
    if (this.#state !== "waiting") return answers?.cancel(canceled());
    if (answers !== undefined && isStream(output)) return this.#deliverStream(output, answers);
    const { client, pending } = this.#plan;
    const { answered, header, trailer = Metadata.EMPTY } = this.#current ?? {};
    answers?.cancel(canceled());
    this.#finish();
    this.#count(client.aroundCall === undefined ? answered! : this.#now());
    pending.succeed(output, trailer, header);
  }

  #deliverStream(output: AsyncIterable<unknown>, answers: Answers): void {
    const { client, options, pending } = this.#plan;
    this.#state = "streaming";
    if (options?.totalTimeout !== undefined) this.#life.watch();
    else if (this.#current?.answers !== undefined || this.#life.hasDefaultTimeout) this.#life.unwatch();
    else {
      // The stream was interrupted before its first item, so the timeout goes on until a further call brings one.
      this.#life.watch();
      answers.header().then(() => this.#life.unwatch(), () => {});
    }
    answers.trailer
      .then(() => this.#count(this.#now()), (error) => client.calls.fail(this.made, MuonError.from(error)))
      .finally(() => this.#finish());
    // An interceptor may have returned another iterable. `cancel` and the trailer still belong to the original stream.
    pending.stream(
      output === answers ? answers : {
        header: answers.header,
        trailer: answers.trailer,
        cancel: (error) => answers.cancel(error),
        [Symbol.asyncIterator]: () => output[Symbol.asyncIterator](),
      },
    );
  }

  /** The call has failed. A caller that still waits gets the error; the reader of a stream gets it from the stream. */
  #fail(thrown: unknown): void {
    const { client: { callers, calls }, pending, site } = this.#plan;
    const isWaiting = this.#state === "waiting";
    this.#finish();
    if (!isWaiting) return;
    const explained = explainedTimeout(thrown, this.#current && this.#life.whyLate(this.#current));
    const error = errorForCaller(explained, { where: this.#where, callers, site });
    calls.fail(this.made, error);
    pending.fail(error, callers === "await" ? callers : undefined);
  }

  #finish(): void {
    this.#state = "over";
    this.#life.end();
  }

  /** Ends the call on both sides. The caller gets the error at once. */
  cancel(error: MuonError): void {
    // Nobody knows when a signal's time will be up, so the wait for a missing service could not end before.
    if (error.status === "deadline_exceeded" && this.attempt === 1 && this.#current === undefined) {
      error = missingError(this.#plan) ?? error;
    }
    if (this.#ended !== undefined) return;
    this.#ended = error;
    this.#abortController?.abort(error);
    this.#cancelAttempts(error);
    this.#reopened?.cancel(error);
    this.#fail(error);
  }

  /** Ends the call at its deadline. If the call waits only for the response, the connection does this instead. */
  expire(): void {
    if (this.#current?.isAcceptedStream === true && this.#life.liftDefaultTimeout()) return;
    const isTotal = this.#state === "streaming" && this.#plan.options?.totalTimeout !== undefined;
    const isPicking = this.attempt > 0 && this.#current === undefined;
    this.cancel(
      new MuonError(
        "deadline_exceeded",
        `${isTotal ? "The stream did not end" : "No answer"} within ${Math.round(this.#life.timeout)} ms` +
          (isPicking ? `: the registry has not said who serves "${this.service}"` : ""),
        { id: "muon.client" },
      ),
    );
  }

  /** Takes an endless stream off its connection. Its reader waits, as after the stop of the stream's node. */
  disconnect(): void {
    this.#cancelAttempts(leftEndless());
  }

  // The transitions of its attempts.

  /** Makes attempts until one succeeds or no retry is allowed. The call's interceptors run around this. */
  run(): Promise<unknown> {
    this.#checkNext("A call's interceptor", this.#outcome !== undefined);
    this.#reopened = undefined;
    const { filters, weights } = this;
    this.#plan.added = filters === undefined && weights === undefined ? undefined : { filters, weights };
    const { promise } = this.#outcome = Promise.withResolvers();
    this.#startAttempts(this.#now());
    return promise;
  }

  /**
   * Starts the first attempt. Most calls take a fast path that needs no promise and no timer: if the node is known and
   * connected, the input is sent before this method returns, and the attempt calls `succeeded` or `failed` later.
   *
   * @param now The time in ms on the monotonic clock.
   */
  #startAttempts(now: number): void {
    this.#current = this.#movedFrom = this.#failedAttempts = undefined;
    this.attempt = 1;
    try {
      const pick = canUseFastPath(this.#plan, this.#passed) ? tryPickNode(this.#plan, undefined) : undefined;
      if (pick !== undefined) {
        const attempt = this.#beginAttempt(pick, now);
        const { connection } = attempt;
        if (connection !== undefined && attempt.isReady(connection) && !attempt.sendsStream) {
          return attempt.send(connection, this.#life.left(now));
        }
      }
    } catch (error) {
      return this.failed(error);
    }
    if (this.#current === undefined) this.#life.limit(this.endpoint);
    this.#life.watch();
    this.#settleWith(this.#runAttempt().catch((error) => this.#retry(error)));
    this.#passed.keep();
  }

  succeeded(output: unknown): void {
    this.#current!.end();
    this.#resolve(output);
  }

  failed(error: unknown): void {
    if (this.#ended === undefined) this.#life.watch();
    this.#settleWith(this.#retry(error));
  }

  /** Makes one attempt off the fast path. */
  async #runAttempt(): Promise<unknown> {
    const { aroundAttempt } = this.#plan.client;
    const attempt = this.#current ?? this.#beginAttempt(
      tryPickNode(this.#plan, this.tried) ?? await waitAndPickNode(this.#plan, this.tried, this),
      this.#now(),
    );
    const output = await (aroundAttempt === undefined ? this.send() : aroundAttempt(this));
    attempt.end();
    return output;
  }

  #beginAttempt(pick: Pick, now: number): Attempt {
    const attempt = this.#current = new Attempt(this.#plan, this, { pick, began: now });
    const route = this.#route = attempt.route;
    if (this.attempt === 1) this.#life.limitByFirstRoute(route);
    if (route.provisional !== true) this.#applyEndpointOptions(attempt);
    return attempt;
  }

  onRouteResolved(): void {
    const attempt = this.#current!;
    this.#route = attempt.route;
    this.#life.limitByResolvedRoute(attempt.route);
    this.#applyEndpointOptions(attempt);
  }

  /** Sends the input to the picked node and returns the response. The attempt's interceptors run around this. */
  async send(): Promise<unknown> {
    this.#checkNext("An attempt's interceptor", this.#sending);
    this.#sending = true;
    try {
      const openAttempt = this.#openAttempt;
      return await (openAttempt === undefined ? this.#current!.run() : this.#raceWith(openAttempt));
    } finally {
      this.#sending = false;
    }
  }

  /** Retries after a failed attempt, as long as a retry is allowed and may help. Throws the error of the last attempt. */
  async #retry(thrown: unknown): Promise<unknown> {
    for (;;) {
      const error = this.#ended ?? MuonError.from(thrown, { id: "muon.client" });
      // A call that has reached no handler has no stream yet, so the rules for retries apply to it.
      const isStop = isEndlessStreamStop(error);
      if (
        (isStop || isInterruption(error) && !error.notProcessed) && this.#ended === undefined &&
        isReopened(this.#plan, this) && isRepeatable(this)
      ) {
        this.#current?.end(isStop ? canceled() : error);
        return this.#reopen();
      }
      try {
        await this.#beforeRetry(error);
        this.#current = undefined;
      } catch (finalError) {
        // No retry follows. Go back to the attempt that stayed open, if it has responded in the meantime or is the
        // call's last chance.
        const openAttempt = this.#openAttempt;
        const mayResume = openAttempt?.isResumed === false &&
          (openAttempt.signal.aborted || mayRetry(error, true));
        if (!mayResume || this.#ended !== undefined) throw finalError;
        this.#resume(openAttempt);
      }
      this.attempt++;
      try {
        return await this.#runAttempt();
      } catch (error) {
        thrown = error;
      }
    }
  }

  /** Ends the failed attempt, and waits until the call may be repeated. Throws the call's error if it may not. */
  async #beforeRetry(error: MuonError): Promise<void> {
    const { client: { aroundAttempt, system }, options } = this.#plan;
    const attempt = this.#current;
    // An attempt's interceptor may have changed the input for the next attempt.
    if (aroundAttempt !== undefined) this.#passed.takeBack();
    // Capture the input for the retry, because the attempt may have failed before it encoded the input.
    if (errorReason(error) !== "unencodable") this.#passed.keep();
    // Report a move to another connection as `canceled`, because the selector does not count a canceled call against
    // the node.
    attempt?.end(isRenewal(error) ? canceled() : error);
    if (error.status === "unauthenticated") await options?.credentials?.refused?.();
    const retry = this.#failures.nextRetry(attempt, error);
    if (retry === "never") throw this.#failures.finalError(error).at(this.#where);
    if (retry === "now") return;
    const pause = Promise.withResolvers<void>();
    // The timer must keep the process alive, because the caller still waits for the response.
    system.clock.after(retry.delay, pause.resolve, { background: false });
    await untilAborted(pause.promise, this.attemptSignal);
    const selector = retry.refreshesNodes ? selectorOf(this.#plan) : undefined;
    if (selector !== undefined) await untilAborted(selector.refresh(this.service), this.attemptSignal);
  }

  #settleWith(attempts: Promise<unknown>): void {
    attempts.then((output) => {
      this.#closeOpenAttempt();
      this.#resolve(output);
    }, (error) => {
      this.#closeOpenAttempt();
      this.#reject(error);
    });
  }

  /** The attempts have succeeded. The call's interceptors get the output first. */
  #resolve(output: unknown): void {
    const answers = this.#current?.answers;
    if (
      answers !== undefined && isReopened(this.#plan, this) && this.#reopened === undefined &&
      isStream(output)
    ) {
      output = this.#reopen({ ...answers, items: output });
    }
    const outcome = this.#outcome;
    this.#outcome = undefined;
    if (outcome === undefined) this.#deliver(output);
    else outcome.resolve(output);
  }

  /** The attempts have failed. The call's interceptors get the error first. */
  #reject(error: unknown): void {
    const outcome = this.#outcome;
    this.#outcome = undefined;
    if (outcome === undefined) this.#fail(error);
    else outcome.reject(error);
  }

  /** Cancels all attempts that are still running, in this client and on their servers. */
  #cancelAttempts(error: MuonError): void {
    this.#current?.cancel(error);
    this.#openAttempt?.attempt.cancel(error);
  }

  /** Takes the place of an endless or resumable stream. `first` is that stream, if it has begun. */
  #reopen(first?: OpenedStream): ReopenedStream {
    const call = furtherCalls(this.#plan, this, (plan) => {
      const next = new ClientCall(plan);
      plan.pending.cancelWith(next);
      next.start();
    });
    return this.#reopened = new ReopenedStream(first, {
      client: this.#plan.client,
      call,
      route: this.#route!,
      mayRepeat: isRepeatable(this),
    });
  }

  // The transitions of an attempt that stays open at a busy node.

  keepOpen(response: Promise<unknown>): void {
    const responseController = new AbortController();
    const signal = AbortSignal.any([this.signal, responseController.signal]);
    const attempt = this.#movedFrom = this.#current!;
    const openAttempt = this.#openAttempt = { attempt, response, signal, isResumed: false };
    response.then(() => responseController.abort(canceled()), (error: MuonError) => {
      // Accept the late error only if the handler blames the caller, and otherwise drop the open attempt. A handler
      // that was frozen often fails only because of the freeze, for example because its own calls have timed out.
      if (error.answered && !error.notProcessed && CALLER_ERRORS.has(error.status)) {
        responseController.abort(canceled());
      } else if (this.#openAttempt === openAttempt) this.#openAttempt = undefined;
    });
  }

  /** Runs the current attempt. Returns its response or that of the open attempt, whichever arrives first. */
  async #raceWith(openAttempt: OpenAttempt): Promise<unknown> {
    const attempt = this.#current!;
    if (attempt !== openAttempt.attempt) {
      try {
        openAttempt.signal.throwIfAborted();
        return await untilAborted(attempt.run(), openAttempt.signal);
      } catch (error) {
        if (!openAttempt.signal.aborted) throw error;
        attempt.cancel(canceled());
      }
    }
    this.#resume(openAttempt);
    this.#openAttempt = undefined;
    return await openAttempt.response;
  }

  #resume(openAttempt: OpenAttempt): void {
    openAttempt.isResumed = true;
    this.#current = openAttempt.attempt;
    this.#route = openAttempt.attempt.route;
  }

  #closeOpenAttempt(): void {
    this.#openAttempt?.attempt.cancel(canceled());
    this.#openAttempt = undefined;
  }

  // What a route or a connection adds to the call.

  /**
   * Applies the endpoint's options to the call: an endless stream ends at shutdown, and an endpoint that takes an
   * idempotency key gets one.
   */
  #applyEndpointOptions(attempt: Attempt): void {
    const { endless, keyed, requiresKey, listed } = attempt.route;
    if (endless && !this.#passed.isStream && this.#ended === undefined) this.#life.endAtStop();
    if (keyed) {
      if (!requiresKey && !this.metadata.has(IDEMPOTENCY_KEY)) {
        this.#setKey(generatedKeyOf(uuid(this.#plan.client.system.entropy)));
      }
    } else if (this.#failedAttempts?.doubt !== undefined) {
      // Fail with the earlier error, because that attempt may have run. This version of the service would ignore the
      // idempotency key and run the call a second time.
      attempt.end(canceled());
      throw this.#failedAttempts.doubt;
    }
    if (keyed || !listed) this.#describeKey();
  }

  /** Sets the idempotency key of all attempts. */
  #setKey(key: string): void {
    this.metadata = this.metadata.with({ [IDEMPOTENCY_KEY]: key });
  }

  /** Tells the server how long the caller may repeat a call whose idempotency key it has chosen. */
  #describeKey(): void {
    const repeater = this.#plan.parent?.repeater;
    if (repeater !== undefined && hasChosenKey(this.metadata)) {
      this.metadata = this.metadata.with(repeater.metadataForKey());
    }
  }

  addTrace(trace: Traced): void {
    this.metadata = this.metadata.traced(trace);
  }

  // What interceptors use. No member from here on makes a transition.

  /** For interceptors. The client itself uses `passed`. */
  get input(): unknown {
    return this.#passed.lend();
  }

  set input(input: unknown) {
    this.#passed.replace(input);
  }

  get service(): string {
    return this.#plan.target.service;
  }

  get endpoint(): string {
    return this.#plan.target.endpoint;
  }

  get parent(): Invocation | undefined {
    return this.#plan.parent?.invocation;
  }

  get kind(): Kind | undefined {
    return this.#route?.kind;
  }

  get node(): Node | undefined {
    return this.#current?.node;
  }

  get values(): Values {
    return this.#values ??= new Values();
  }

  use<T>(resource: Resource<T>): T {
    return this.#plan.client.use(resource);
  }

  get signal(): AbortSignal {
    if (this.#abortController === undefined) {
      this.#abortController = new AbortController();
      if (this.#ended !== undefined) this.#abortController.abort(this.#ended);
    }
    return this.#abortController.signal;
  }

  get deadline(): number | undefined {
    return this.#life.deadline;
  }

  // What the other objects of the call read, and helpers.

  get passed(): PassedInput {
    return this.#passed;
  }

  get life(): CallLifetime {
    return this.#life;
  }

  get route(): Route | undefined {
    return this.#route;
  }

  get ended(): MuonError | undefined {
    return this.#ended;
  }

  get attemptSignal(): AbortSignal {
    return this.#openAttempt?.signal ?? this.signal;
  }

  get tried(): readonly string[] | undefined {
    return this.#failedAttempts?.tried;
  }

  get mayRunAgain(): boolean {
    return this.#failures.mayRunAgain;
  }

  get movedFrom(): Attempt | undefined {
    return this.#movedFrom;
  }

  get traceparent(): string | undefined {
    return this.metadata.get(TRACEPARENT);
  }

  get made(): MadeCall {
    const { service, attempt, node, parent, traceparent } = this;
    const { endpoint, listed } = this.#route ?? { endpoint: this.endpoint, listed: false };
    const startedAt = this.#life.began;
    return { service, endpoint, from: parent?.service, listed, startedAt, attempt, node, traceparent };
  }

  get #failures(): FailedAttempts {
    return this.#failedAttempts ??= new FailedAttempts(this.#plan, this);
  }

  /** The endpoint, the node and the earlier attempts of the call, for the field `where` of its error. */
  get #where(): Where {
    const attempts = this.#failedAttempts?.attempts ?? [];
    return { ...whereOf(this.#plan.target, this.node), ...(attempts.length === 0 ? {} : { attempts }) };
  }

  /** Counts a successful call. */
  #count(at: number): void {
    const { client, target } = this.#plan;
    target.stats ??= client.calls.of({ ...this.made, listed: true });
    target.stats.succeed(at - this.#life.began);
    target.stats.senders.count(this.parent?.service);
  }

  /** Throws if the call has ended, or if an interceptor may not continue it now. */
  #checkNext(who: string, busy: boolean): void {
    if (this.#ended !== undefined) throw this.#ended;
    if (!busy && this.#current?.inputUsed !== true) return;
    const detail = busy
      ? `${who} called next again before the first call of it was done`
      : "An interceptor called next again for a call whose input is a stream, which has been read";
    throw new MuonError("failed_precondition", detail, { id: "muon.client", notProcessed: busy });
  }

  #now(): number {
    return this.#plan.client.system.clock.now();
  }
}

const OWN_INPUT: PropertyDescriptor = {
  .../* @__PURE__ */ Object.getOwnPropertyDescriptor(ClientCall.prototype, "input"),
  enumerable: true,
};

/**
 * Whether a call may take the fast path: its input is not a stream, and no user code picks its nodes or runs around its
 * attempts.
 */
function canUseFastPath({ client, options }: CallPlan, input: PassedInput): boolean {
  return client.aroundAttempt === undefined && client.near === undefined && !client.choosers &&
    !input.isStream &&
    (options === undefined ||
      (options.address === undefined && options.credentials === undefined && !choosesNode(options)));
}
