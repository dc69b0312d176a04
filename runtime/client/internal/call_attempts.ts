/**
 * The attempts of a call: picks a node for each, and makes further attempts while `retries.ts` allows that.
 *
 * @module
 */

import { isEndlessStreamStop } from "../../base/model/endless.ts";
import { errorReason, isMisdirected, isRefused, MuonError, type Where } from "../../base/model/errors.ts";
import {
  generatedKeyOf,
  hasChosenKey,
  IDEMPOTENCY_KEY,
  withKeyMarked,
} from "../../base/model/idempotency.ts";
import type { Invocation } from "../../base/model/interceptor.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { isRenewal } from "../../base/model/renewal.ts";
import type { Filter } from "../../base/model/selection.ts";
import { TRACEPARENT } from "../../base/model/trace.ts";
import { CALLER_ERRORS } from "../../selector/registry_selector.ts";
import type { Pick } from "../../selector/selector.ts";
import { uuid } from "../../base/system/entropy.ts";
import { untilAborted } from "../../base/util/async.ts";
import { backoff } from "../../base/util/backoff.ts";
import { Attempt, type AttemptedCall } from "./attempt.ts";
import type { CallLifetime } from "./call_lifetime.ts";
import type { CallPlan } from "./client_core.ts";
import type { MadeCall } from "./made_calls.ts";
import type { PassedInput } from "./passed_input.ts";
import { canceled } from "../pending_call.ts";
import { hasOneNode, hasUntriedNode, selectorOf, tryPickNode, waitAndPickNode } from "./pick_node.ts";
import { isInterruption, isReopened, isRepeatable, type ReopenedStream } from "./reopened_stream.ts";
import { FailedAttempts, judgeRetry, mayRetry } from "./retries.ts";
import { choosesNode, type Route, whereOf } from "./target.ts";

/**
 * The call for which {@link CallAttempts} makes attempts. It is also the invocation that the interceptors of each
 * attempt receive.
 */
export interface RetriedCall extends Invocation {
  /** The number of the current attempt, from 1. */
  attempt: number;
  /** The input of the call. */
  readonly passed: PassedInput;
  /** The deadline of the call, and the signals that cancel it. */
  readonly life: CallLifetime;
  /** Sends the input to the picked node, and returns the response. */
  send(): Promise<unknown>;
  /** Calls an endless or resumable method again, because its stream was interrupted before the first item. */
  reopen(): ReopenedStream;
  /** Receives the output of the attempt that has succeeded. */
  resolve(output: unknown): void;
  /** Receives the error after the last attempt has failed. */
  reject(error: unknown): void;
}

/** An attempt that still waits for a busy node, while the call tries other nodes. */
interface OpenAttempt {
  readonly attempt: Attempt;
  readonly response: Promise<unknown>;
  /** Aborted when the handler of this attempt has responded, or when the call has ended. */
  readonly signal: AbortSignal;
  /** Whether the call has made this attempt its current attempt again. */
  isResumed: boolean;
}

/** Makes the attempts of one call. Its interceptors see one attempt at a time. */
export class CallAttempts implements AttemptedCall {
  /** The current attempt, once its node is picked. */
  current: Attempt | undefined = undefined;
  /** The endpoint's name and options, according to the node that was picked last. */
  route: Route | undefined = undefined;
  movedFrom: Attempt | undefined = undefined;
  hasDefaultTimeout = false;
  readonly #plan: CallPlan;
  readonly #call: RetriedCall;
  readonly #lifetime: CallLifetime;
  #failedAttempts: FailedAttempts | undefined = undefined;
  #openAttempt: OpenAttempt | undefined = undefined;
  /** Whether the call uses the default timeout only because no node has declared the endpoint's options yet. */
  #hasProvisionalTimeout = false;

  constructor(plan: CallPlan, call: RetriedCall) {
    this.#plan = plan;
    this.#call = call;
    this.#lifetime = call.life;
  }

  get passed(): PassedInput {
    return this.#call.passed;
  }

  get metadata(): Metadata {
    return this.#call.metadata;
  }

  set metadata(metadata: Metadata) {
    this.#call.metadata = metadata;
  }

  get signal(): AbortSignal {
    return this.#openAttempt?.signal ?? this.#lifetime.signal;
  }

  get deadline(): number | undefined {
    return this.#lifetime.deadline;
  }

  get hasDeadlineTimer(): boolean {
    return this.#lifetime.watched;
  }

  get ended(): MuonError | undefined {
    return this.#lifetime.error;
  }

  get tried(): readonly string[] | undefined {
    return this.#failedAttempts?.nodes;
  }

  get mayRunAgain(): boolean {
    const { client: { policy }, options, target } = this.#plan;
    const { endpoint, idempotent } = this.route!;
    if (!idempotent && !this.#usesIdempotencyKey) return false;
    return (this.#failedAttempts?.retries ?? 0) <
      (options?.retries ?? policy.call(target.service, endpoint).retries);
  }

  /** A summary of the call, for statistics and logs. */
  get made(): MadeCall {
    const { service, attempt, node, metadata, parent } = this.#call;
    const { endpoint, listed } = this.route ?? { endpoint: this.#call.endpoint, listed: false };
    const traceparent = metadata.get(TRACEPARENT);
    return {
      service,
      endpoint,
      from: parent?.service,
      listed,
      startedAt: this.#lifetime.began,
      attempt,
      node,
      traceparent,
    };
  }

  /** The endpoint, the node and the earlier attempts of the call, for the field `where` of its error. */
  get where(): Where {
    const attempts = this.#failedAttempts?.attempts ?? [];
    return {
      ...whereOf(this.#plan.target, this.current?.node),
      ...(attempts.length === 0 ? {} : { attempts }),
    };
  }

  /**
   * Makes attempts until one succeeds or no retry is allowed. Most calls take a fast path that needs no promise and no
   * timer: if the node is known and connected, the input is sent before this method returns, and the attempt calls
   * `succeeded` or `failed` later.
   *
   * @param now The time in ms on the monotonic clock.
   */
  start(now: number): void {
    this.current = this.movedFrom = this.#failedAttempts = undefined;
    this.#call.attempt = 1;
    try {
      const pick = this.#canUseFastPath() ? tryPickNode(this.#plan, undefined) : undefined;
      if (pick !== undefined) {
        const attempt = this.#beginAttempt(pick, now);
        const { connection } = attempt;
        if (connection !== undefined && attempt.isReady(connection) && !attempt.sendsStream) {
          return attempt.send(connection, this.#lifetime.left(now));
        }
      }
    } catch (error) {
      return this.failed(error);
    }
    if (this.current === undefined) this.limit(this.#plan.target.endpoint);
    this.#lifetime.watch();
    this.#settleCall(this.#runAttempt().catch((error) => this.#retry(error)));
    this.passed.keep();
  }

  /**
   * Whether the call may take the fast path: its input is not a stream, and no user code picks its nodes or runs around
   * its attempts.
   */
  #canUseFastPath(): boolean {
    const { client: { aroundAttempt, near, choosers }, options } = this.#plan;
    return aroundAttempt === undefined && near === undefined && !choosers && !this.passed.isStream &&
      (options === undefined ||
        (options.address === undefined && options.credentials === undefined && !choosesNode(options)));
  }

  /** Makes one attempt. */
  async #runAttempt(): Promise<unknown> {
    const { aroundAttempt } = this.#plan.client;
    const attempt = this.current ?? this.#beginAttempt(
      tryPickNode(this.#plan, this.tried) ?? await waitAndPickNode(this.#plan, this.tried, this),
      this.#now(),
    );
    const output = await (aroundAttempt === undefined ? this.#call.send() : aroundAttempt(this.#call));
    attempt.end();
    return output;
  }

  /**
   * Sends the input of the current attempt, and returns the response. If an earlier attempt is still open, returns the
   * response that arrives first.
   */
  send(): Promise<unknown> {
    return this.#openAttempt === undefined
      ? this.current!.run()
      : this.#raceWithOpenAttempt(this.#openAttempt);
  }

  async #raceWithOpenAttempt(openAttempt: OpenAttempt): Promise<unknown> {
    const attempt = this.current!;
    if (attempt !== openAttempt.attempt) {
      try {
        openAttempt.signal.throwIfAborted();
        return await untilAborted(attempt.run(), openAttempt.signal);
      } catch (error) {
        if (!openAttempt.signal.aborted) throw error;
        attempt.cancel(canceled());
      }
    }
    this.#resumeOpenAttempt(openAttempt);
    this.#openAttempt = undefined;
    return await openAttempt.response;
  }

  keepOpen(response: Promise<unknown>): void {
    const responseController = new AbortController();
    const signal = AbortSignal.any([this.#lifetime.signal, responseController.signal]);
    const attempt = this.movedFrom = this.current!;
    const openAttempt = this.#openAttempt = { attempt, response, signal, isResumed: false };
    response.then(() => responseController.abort(canceled()), (error: MuonError) => {
      // Accept the late error only if the handler blames the caller, and otherwise drop the open attempt. A handler
      // that was frozen often fails only because of the freeze, for example because its own calls have timed out.
      if (error.answered && !error.notProcessed && CALLER_ERRORS.has(error.status)) {
        responseController.abort(canceled());
      } else if (this.#openAttempt === openAttempt) this.#openAttempt = undefined;
    });
  }

  #resumeOpenAttempt(openAttempt: OpenAttempt): void {
    openAttempt.isResumed = true;
    this.current = openAttempt.attempt;
    this.route = openAttempt.attempt.route;
  }

  /** Cancels all attempts that are still running, in this client and on their servers. */
  cancel(error: MuonError): void {
    this.current?.cancel(error);
    this.#openAttempt?.attempt.cancel(error);
  }

  #beginAttempt(pick: Pick, now: number): Attempt {
    const attempt = this.current = new Attempt(this.#plan, this, { pick, began: now });
    const { endpoint, timeout, provisional = false } = this.route = attempt.route;
    if (this.#call.attempt === 1) {
      this.limit(endpoint, timeout);
      this.#hasProvisionalTimeout = provisional;
    }
    if (!provisional) this.#applyEndpointOptions(attempt);
    return attempt;
  }

  /**
   * Called when the node of the current attempt has declared the endpoint's options, or has failed to. Applies those
   * options to the call.
   */
  onRouteResolved(): void {
    const attempt = this.current!;
    const { endpoint, timeout } = this.route = attempt.route;
    if (this.#hasProvisionalTimeout && (timeout !== undefined || endpoint !== this.#plan.target.endpoint)) {
      this.limit(endpoint, timeout);
    }
    if (attempt.route.listed) this.#hasProvisionalTimeout = false;
    this.#applyEndpointOptions(attempt);
  }

  /**
   * Applies the endpoint's options to the call: an endless stream ends at shutdown, and an endpoint that takes an
   * idempotency key gets one.
   */
  #applyEndpointOptions(attempt: Attempt): void {
    if (attempt.route.endless && !this.passed.isStream) this.#lifetime.endAtStop();
    if (attempt.route.keyed) {
      if (!attempt.route.requiresKey && !this.metadata.has(IDEMPOTENCY_KEY)) {
        this.setKey(generatedKeyOf(uuid(this.#plan.client.system.entropy)));
      }
    } else if (this.#failedAttempts?.doubt !== undefined) {
      // Fail with the earlier error, because that attempt may have run. This version of the service would ignore the
      // idempotency key and run the call a second time.
      attempt.end(canceled());
      throw this.#failedAttempts.doubt;
    }
    if (attempt.route.keyed || !attempt.route.listed) this.#describeKey();
  }

  /** Tells the server that the caller has chosen the idempotency key, and how long it may repeat the call. */
  #describeKey(): void {
    this.metadata = withKeyMarked(this.metadata);
    const repeater = this.#plan.parent?.repeater;
    if (repeater !== undefined && hasChosenKey(this.metadata)) {
      this.metadata = this.metadata.with(repeater.metadataForKey());
    }
  }

  /** Sets the idempotency key of all attempts. */
  setKey(key: string): void {
    this.metadata = this.metadata.with({ [IDEMPOTENCY_KEY]: key });
  }

  get #usesIdempotencyKey(): boolean {
    return this.route?.keyed === true && this.metadata.has(IDEMPOTENCY_KEY);
  }

  /**
   * Sets the call's timeout. It comes from the call's options if they have one, otherwise from the endpoint's
   * definition, otherwise from the policy.
   */
  limit(endpoint: string, definedTimeout?: number): void {
    const { client: { policy }, options, parent, target } = this.#plan;
    const ownTimeout = options?.totalTimeout ?? options?.timeout ?? definedTimeout;
    const isDefault = ownTimeout === undefined && policy.hasDefaultTimeout === true;
    // The deadline of the method that makes this call replaces muon's default timeout.
    const inheritsDeadline = isDefault && parent?.deadline !== undefined &&
      parent.invocation?.kind !== "event";
    this.hasDefaultTimeout = isDefault && !inheritsDeadline;
    this.#lifetime.limit(
      inheritsDeadline ? Infinity : ownTimeout ?? policy.call(target.service, endpoint).timeout,
    );
  }

  watchDeadline(): void {
    this.#lifetime.watch();
  }

  /** Removes the default timeout of a stream that its node has accepted. Returns whether the call now has more time. */
  liftDefaultTimeout(): boolean {
    if (!this.hasDefaultTimeout || this.current?.isAcceptedStream !== true) return false;
    this.hasDefaultTimeout = false;
    this.#lifetime.limit(Infinity);
    return this.#lifetime.left(this.#now()) > 0;
  }

  /** Called when an attempt on the fast path has succeeded. */
  succeeded(output: unknown): void {
    this.current!.end();
    this.#call.resolve(output);
  }

  /** Called when an attempt on the fast path has failed. Retries the call if that is allowed. */
  failed(error: unknown): void {
    if (this.ended === undefined) this.#lifetime.watch();
    this.#settleCall(this.#retry(error));
  }

  /** Retries after a failed attempt, as long as a retry is allowed and may help. Throws the error of the last attempt. */
  async #retry(thrown: unknown): Promise<unknown> {
    for (;;) {
      const error = this.ended ?? MuonError.from(thrown, { id: "muon.client" });
      // A call that has reached no handler has no stream yet, so the rules for retries apply to it.
      const isStop = isEndlessStreamStop(error);
      if (
        (isStop || isInterruption(error) && !error.notProcessed) && this.ended === undefined &&
        isReopened(this.#plan, this) && isRepeatable(this)
      ) {
        this.current?.end(isStop ? canceled() : error);
        return this.#call.reopen();
      }
      try {
        await this.#beforeRetry(error);
        this.current = undefined;
      } catch (finalError) {
        // No retry follows. Go back to the attempt that stayed open, if it has responded in the meantime or is the
        // call's last chance.
        const openAttempt = this.#openAttempt;
        const mayResume = openAttempt?.isResumed === false &&
          (openAttempt.signal.aborted || mayRetry(error, true));
        if (!mayResume || this.ended !== undefined) throw finalError;
        this.#resumeOpenAttempt(openAttempt);
      }
      this.#call.attempt++;
      try {
        return await this.#runAttempt();
      } catch (error) {
        thrown = error;
      }
    }
  }

  /** Waits until the call may be repeated. Throws the call's error if it may not. */
  async #beforeRetry(error: MuonError): Promise<void> {
    const { client: { aroundAttempt, calls, policy, system }, options, target } = this.#plan;
    const attempt = this.current;
    // An attempt's interceptor may have changed the input for the next attempt.
    if (aroundAttempt !== undefined) this.passed.takeBack();
    // Capture the input for the retry, because the attempt may have failed before it encoded the input.
    if (errorReason(error) !== "unencodable") this.passed.keep();
    const movesToNewConnection = isRenewal(error);
    // Report a move to another connection as `canceled`, because the selector does not count a canceled call against
    // the node.
    attempt?.end(movesToNewConnection ? canceled() : error);
    if (error.status === "unauthenticated") await options?.credentials?.refused?.();
    const hasFixedNode = hasOneNode(this.#plan);
    const isReroutedAfter404 = attempt !== undefined && this.#rerouteAfterSidecar404(attempt, error);
    const verdict = isReroutedAfter404 ? "anywhere" : judgeRetry(error, {
      idempotent: this.route?.idempotent === true,
      keyed: this.#usesIdempotencyKey,
      direct: hasFixedNode,
      isGrpc: attempt?.isGrpc === true,
    });
    if (
      // If no node was found, a retry does not help. The exception is a call whose earlier attempt had a node, because
      // a replacement for that node may still register.
      (attempt === undefined && this.#failedAttempts === undefined) ||
      this.ended !== undefined || attempt?.inputUsed === true || this.#lifetime.left(this.#now()) <= 0 ||
      verdict === "never"
    ) throw this.#finalError(error);
    // A move to a new connection does not count as a retry. Each connection has served other calls before it was
    // renewed, and the deadline limits the number of moves.
    if (movesToNewConnection) return;
    const failedAttempts = this.#failedAttempts ??= new FailedAttempts();
    if (verdict === "with its key") failedAttempts.doubt = error;
    if (isReroutedAfter404) failedAttempts.notFound = error;
    const { retries, ...backoffPolicy } = policy.call(
      target.service,
      this.route?.endpoint ?? target.endpoint,
    );
    const wasRefused = isRefused(error) || isReroutedAfter404;
    // Each node may refuse a call once without using up the call's retries.
    const isFreeRetry = attempt !== undefined && failedAttempts.add(attempt.node, error) && wasRefused &&
      !hasFixedNode &&
      hasUntriedNode(this.#plan, failedAttempts.nodes);
    const isAllowed = isFreeRetry || failedAttempts.retries < (options?.retries ?? retries);
    if (!isAllowed || !calls.retry(this.made, error, attempt?.isStranded || isReroutedAfter404)) {
      if (attempt !== undefined) failedAttempts.attempts.pop();
      throw this.#finalError(error);
    }
    if (isFreeRetry) return;
    const pause = Promise.withResolvers<void>();
    const { backoff: first, maxBackoff: longest } = backoffPolicy;
    // Full jitter spreads the retries of many clients:
    // https://aws.amazon.com/blogs/architecture/exponential-backoff-and-jitter/
    const delay = system.random.next() * backoff({ first, longest }, ++failedAttempts.retries);
    // The timer must keep the process alive, because the caller still waits for the response.
    system.clock.after(delay, pause.resolve, { background: false });
    await untilAborted(pause.promise, this.signal);
    // After a refusal, the registry is read again before the retry, because it may know other nodes by now.
    const selector = wasRefused ? selectorOf(this.#plan) : undefined;
    if (selector !== undefined) await untilAborted(selector.refresh(target.service), this.signal);
  }

  /**
   * Handles a 404 from a program behind the sidecar, which comes either from a handler that has run or from a version
   * that lacks the method. So only an idempotent call goes on. Excludes the node, and returns whether another is left.
   */
  #rerouteAfterSidecar404({ node, route }: Attempt, error: MuonError): boolean {
    if (!route.idempotent || errorReason(error) !== "plain_not_found" || !("sidecar" in node.metadata)) {
      return false;
    }
    const filter: Filter = { name: "after a 404", keep: (other) => other.node.id !== node.id };
    const { filters = [], weights } = this.#plan.added ?? {};
    this.#plan.added = { filters: [...filters, filter], weights };
    return hasUntriedNode(this.#plan, this.tried);
  }

  /** Returns the call's error after its last attempt has failed. */
  #finalError(error: MuonError): MuonError {
    // Report a misdirected call as `unavailable`: another program now uses the address of a former node. A caller that
    // used the service's name needs to know only that the service is unavailable.
    const failure = this.#plan.options?.address === undefined && isMisdirected(error)
      ? new MuonError("unavailable", error.detail, { id: error.id, notProcessed: true, cause: error })
      : error;
    // If the last attempt did not run but an earlier attempt may have, return the error of the earlier attempt.
    return (failure.notProcessed
      ? this.#failedAttempts?.doubt ?? this.#failedAttempts?.notFound ?? failure
      : failure).at(
        this.where,
      );
  }

  #settleCall(attempts: Promise<unknown>): void {
    attempts.then((output) => {
      this.#closeOpenAttempt();
      this.#call.resolve(output);
    }, (error) => {
      this.#closeOpenAttempt();
      this.#call.reject(error);
    });
  }

  #closeOpenAttempt(): void {
    this.#openAttempt?.attempt.cancel(canceled());
    this.#openAttempt = undefined;
  }

  #now(): number {
    return this.#plan.client.system.clock.now();
  }
}
