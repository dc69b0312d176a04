/**
 * The attempts of a call: picks a node for each, and makes further attempts while `retries.ts` allows that.
 *
 * @module
 */

import { DEFAULT_VERSION } from "../model/definition.ts";
import { applies } from "../model/edition.ts";
import { isEndOfEndless } from "../model/endless.ts";
import { givenReason, isMisdirected, isRefused, MuonError, type Where } from "../model/errors.ts";
import { IDEMPOTENCY_KEY } from "../model/idempotency.ts";
import type { Invocation } from "../model/interceptor.ts";
import type { Metadata } from "../model/metadata.ts";
import { backoff } from "../model/policy.ts";
import { hasDefaultTimeout } from "../model/policy_provider.ts";
import { isRenewal } from "../model/renewal.ts";
import type { Filter } from "../model/selection.ts";
import { TRACEPARENT } from "../model/trace.ts";
import { CALLER_ERRORS } from "../selector/node_state.ts";
import type { Pick } from "../selector/selector.ts";
import { uuid } from "../system/entropy.ts";
import { untilAborted } from "../util/async.ts";
import { Attempt, type AttemptedCall } from "./attempt.ts";
import type { CallLifetime } from "./call_lifetime.ts";
import type { CallPlan } from "./client_core.ts";
import type { MadeCall } from "./made_calls.ts";
import type { PassedInput } from "./passed_input.ts";
import { canceled } from "./pending_call.ts";
import { hasOneNode, knowsAnother, pickLater, pickNow, selectorOf } from "./pick_node.ts";
import { isReopened, type ReopenedStream } from "./reopened_stream.ts";
import { FailedAttempts, judgeRetry, mayRetry } from "./retries.ts";
import { choosesNode, type Route, whereOf } from "./target.ts";

/** The call that {@link CallAttempts} works for. The interceptors of each attempt get it. */
export interface RetriedCall extends Invocation {
  /** The number of the current attempt, from 1. */
  attempt: number;
  /** The input. */
  readonly passed: PassedInput;
  /** The deadline and the signals. */
  readonly life: CallLifetime;
  /** Sends the input to the picked node, and returns the response. */
  send(): Promise<unknown>;
  /** Calls an endless method again, because a stop has ended its stream before the first item. */
  reopen(): ReopenedStream;
  /** Receives the output of the attempt that has succeeded. */
  resolve(output: unknown): void;
  /** Receives the error after the last attempt has failed. */
  reject(error: unknown): void;
}

/** An attempt that waits at a busy node, while the call goes on at other nodes. */
interface OpenAttempt {
  readonly attempt: Attempt;
  readonly response: Promise<unknown>;
  /** Aborted when its handler has answered, or the call has ended. */
  readonly signal: AbortSignal;
  /** Whether the call has come back to it. */
  isResumed: boolean;
}

/** Makes the attempts of one call. Its interceptors see one attempt at a time. */
export class CallAttempts implements AttemptedCall {
  /** The current attempt, once its node is picked. */
  current: Attempt | undefined = undefined;
  /** What the record of the last picked node says about the endpoint. */
  route: Route | undefined = undefined;
  movedFrom: Attempt | undefined = undefined;
  readonly #plan: CallPlan;
  readonly #call: RetriedCall;
  readonly #life: CallLifetime;
  #failed: FailedAttempts | undefined = undefined;
  #open: OpenAttempt | undefined = undefined;
  /** Whether the call has the default timeout only because no node has declared the endpoint yet. */
  #awaitsTimeout = false;

  constructor(plan: CallPlan, call: RetriedCall) {
    this.#plan = plan;
    this.#call = call;
    this.#life = call.life;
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
    return this.#open?.signal ?? this.#life.signal;
  }

  get deadline(): number | undefined {
    return this.#life.deadline;
  }

  get timed(): boolean {
    return this.#life.watched;
  }

  get ended(): MuonError | undefined {
    return this.#life.error;
  }

  get tried(): readonly string[] | undefined {
    return this.#failed?.nodes;
  }

  get mayRunAgain(): boolean {
    const { client: { policy }, options, target } = this.#plan;
    const { endpoint, idempotent } = this.route!;
    if (!idempotent && !this.#isKeyed) return false;
    return (this.#failed?.retries ?? 0) < (options?.retries ?? policy.call(target.service, endpoint).retries);
  }

  /** The call, for statistics and logs. */
  get made(): MadeCall {
    const { service, attempt, node, metadata, parent } = this.#call;
    const { endpoint, listed } = this.route ?? { endpoint: this.#call.endpoint, listed: false };
    const traceparent = metadata.get(TRACEPARENT);
    return {
      service,
      endpoint,
      from: parent?.service,
      listed,
      began: this.#life.began,
      attempt,
      node,
      traceparent,
    };
  }

  /** Where the call has gone, for its error. */
  get where(): Where {
    const attempts = this.#failed?.attempts ?? [];
    return {
      ...whereOf(this.#plan.target, this.current?.node),
      ...(attempts.length === 0 ? {} : { attempts }),
    };
  }

  /**
   * Makes attempts until one succeeds or no retry is allowed. Most calls take a short path: if the node is known and
   * connected, the input is sent before this returns, and the attempt calls `succeeded` or `failed` later. That needs no
   * promise and no timer.
   *
   * @param now The time in ms on the steady clock.
   */
  start(now: number): void {
    this.current = this.movedFrom = this.#failed = undefined;
    this.#call.attempt = 1;
    try {
      const pick = this.#isPlain() ? pickNow(this.#plan, undefined) : undefined;
      if (pick !== undefined) {
        const attempt = this.#begin(pick, now);
        const { connection } = attempt;
        if (connection !== undefined && attempt.isReady(connection)) {
          return attempt.send(connection, this.#life.left(now));
        }
      }
    } catch (error) {
      return this.failed(error);
    }
    if (this.current === undefined) this.limit(this.#plan.target.endpoint);
    this.#life.watch();
    this.#settle(this.#try().catch((error) => this.#retry(error)));
    this.passed.keep();
  }

  /** Whether the call has a single input, and no code of the user picks its nodes or runs around its attempts. */
  #isPlain(): boolean {
    const { client: { aroundAttempt, near, choosers }, options } = this.#plan;
    return aroundAttempt === undefined && near === undefined && !choosers && !this.passed.isStream &&
      (options === undefined ||
        (options.address === undefined && options.credentials === undefined && !choosesNode(options)));
  }

  /** Makes one attempt. */
  async #try(): Promise<unknown> {
    const { aroundAttempt } = this.#plan.client;
    const attempt = this.current ?? this.#begin(
      pickNow(this.#plan, this.tried) ?? await pickLater(this.#plan, this.tried, this),
      this.#now(),
    );
    const output = await (aroundAttempt === undefined ? this.#call.send() : aroundAttempt(this.#call));
    attempt.end();
    return output;
  }

  /** Sends the input of the current attempt, and returns the first answer that the call gets. */
  send(): Promise<unknown> {
    return this.#open === undefined ? this.current!.run() : this.#sendBeside(this.#open);
  }

  async #sendBeside(open: OpenAttempt): Promise<unknown> {
    const attempt = this.current!;
    if (attempt !== open.attempt) {
      try {
        open.signal.throwIfAborted();
        return await untilAborted(attempt.run(), open.signal);
      } catch (error) {
        if (!open.signal.aborted) throw error;
        attempt.cancel(canceled());
      }
    }
    this.#resume(open);
    this.#open = undefined;
    return await open.response;
  }

  keepOpen(response: Promise<unknown>): void {
    const answered = new AbortController();
    const signal = AbortSignal.any([this.#life.signal, answered.signal]);
    const attempt = this.movedFrom = this.current!;
    const open = this.#open = { attempt, response, signal, isResumed: false };
    response.then(() => answered.abort(canceled()), (error: MuonError) => {
      // A handler that was frozen often fails only because of that, as when its own calls have timed out.
      if (error.answered && !error.notProcessed && CALLER_ERRORS.has(error.status)) {
        answered.abort(canceled());
      } else if (this.#open === open) this.#open = undefined;
    });
  }

  #resume(open: OpenAttempt): void {
    open.isResumed = true;
    this.current = open.attempt;
    this.route = open.attempt.route;
  }

  /** Ends the attempts that have not ended, on both sides. */
  cancel(error: MuonError): void {
    this.current?.cancel(error);
    this.#open?.attempt.cancel(error);
  }

  #begin(pick: Pick, now: number): Attempt {
    const attempt = this.current = new Attempt(this.#plan, this, { pick, began: now });
    const { endpoint, timeout, provisional = false } = this.route = attempt.route;
    if (this.#call.attempt === 1) {
      this.limit(endpoint, timeout);
      this.#awaitsTimeout = provisional;
    }
    if (!provisional) this.#followRoute(attempt);
    return attempt;
  }

  /** The node of the current attempt has declared the endpoint's options, or does not tell them. */
  routed(): void {
    const attempt = this.current!;
    const { endpoint, timeout } = this.route = attempt.route;
    if (this.#awaitsTimeout && (timeout !== undefined || endpoint !== this.#plan.target.endpoint)) {
      this.limit(endpoint, timeout);
    }
    if (attempt.route.listed) this.#awaitsTimeout = false;
    this.#followRoute(attempt);
  }

  /** Does what the endpoint's options ask of a caller. */
  #followRoute(attempt: Attempt): void {
    if (attempt.route.endless && !this.passed.isStream) this.#life.endAtStop();
    if (attempt.route.keyed) {
      if (!attempt.route.requiresKey && !this.metadata.has(IDEMPOTENCY_KEY)) {
        this.setKey(uuid(this.#plan.client.system.entropy));
      }
    } else if (this.#failed?.doubt !== undefined) {
      // This version of the service would ignore the key, and run the call a second time.
      attempt.end(canceled());
      throw this.#failed.doubt;
    }
  }

  /** Sets the idempotency key of all attempts. */
  setKey(key: string): void {
    this.metadata = this.metadata.with({ [IDEMPOTENCY_KEY]: key });
  }

  get #isKeyed(): boolean {
    return this.route?.keyed === true && this.metadata.has(IDEMPOTENCY_KEY);
  }

  /** Sets the timeout: that of the call's options, else that of the endpoint's definition, else that of the policy. */
  limit(endpoint: string, defined?: number): void {
    const { options } = this.#plan;
    this.#life.limit(options?.totalTimeout ?? options?.timeout ?? defined ?? this.#policyTimeout(endpoint));
  }

  /** With the edition, the deadline of the method that makes this call replaces muon's default. */
  #policyTimeout(endpoint: string): number {
    const { client: { policy }, parent, target } = this.#plan;
    const inherits = parent?.deadline !== undefined && parent.invocation?.kind !== "event" &&
      applies("inheritedDeadline", parent) && hasDefaultTimeout(policy);
    return inherits ? Infinity : policy.call(target.service, endpoint).timeout;
  }

  /** The attempt on the short path has succeeded. */
  succeeded(output: unknown): void {
    this.current!.end();
    this.#call.resolve(output);
  }

  /** The attempt on the short path has failed. */
  failed(error: unknown): void {
    if (this.ended === undefined) this.#life.watch();
    this.#settle(this.#retry(error));
  }

  /** Repeats a failed attempt while that is allowed and may help. Throws the error of the last attempt. */
  async #retry(thrown: unknown): Promise<unknown> {
    for (;;) {
      if (isEndOfEndless(thrown) && isReopened(this.#plan, this) && this.ended === undefined) {
        this.current!.end(canceled());
        return this.#call.reopen();
      }
      const error = this.ended ?? MuonError.from(thrown, { id: "muon.client" });
      try {
        await this.#beforeRetry(error);
        this.current = undefined;
      } catch (last) {
        // The open attempt has answered meanwhile, or is all that is left.
        const open = this.#open;
        const mayResume = open?.isResumed === false && (open.signal.aborted || mayRetry(error, true));
        if (!mayResume || this.ended !== undefined) throw last;
        this.#resume(open);
      }
      this.#call.attempt++;
      try {
        return await this.#try();
      } catch (error) {
        thrown = error;
      }
    }
  }

  /** Waits until the call may be repeated. Throws the call's error if it may not. */
  async #beforeRetry(error: MuonError): Promise<void> {
    const { client: { aroundAttempt, calls, policy, system }, options, parent, target } = this.#plan;
    const attempt = this.current;
    // An attempt's interceptor may have changed the input for the next attempt.
    if (aroundAttempt !== undefined) this.passed.takeBack();
    // The attempt may have failed before it has encoded the input.
    if (givenReason(error) !== "unencodable") this.passed.keep();
    const moves = isRenewal(error);
    // The selector holds nothing against a node whose call was canceled.
    attempt?.end(moves ? canceled() : error);
    if (error.status === "unauthenticated") await options?.credentials?.refused?.();
    const direct = hasOneNode(this.#plan);
    const goesElsewhere = attempt !== undefined && this.#leavesProgram(attempt, error);
    const verdict = goesElsewhere ? "anywhere" : judgeRetry(error, {
      idempotent: this.route?.idempotent === true,
      keyed: this.#isKeyed,
      direct,
      likeGrpc: attempt?.isGrpc === true && applies("grpcRetries", parent),
    });
    if (
      // Without a node, a retry does not help, unless an earlier attempt had one: its replacement may still register.
      (attempt === undefined && this.#failed === undefined) ||
      this.ended !== undefined || attempt?.inputUsed === true || this.#life.left(this.#now()) <= 0 ||
      verdict === "never"
    ) throw this.#final(error);
    // It is no retry: each connection has served other calls, and the deadline ends this one.
    if (moves) return;
    const failed = this.#failed ??= new FailedAttempts();
    if (verdict === "with its key") failed.doubt = error;
    if (goesElsewhere) failed.notFound = error;
    const { retries, ...pauses } = policy.call(target.service, this.route?.endpoint ?? target.endpoint);
    const refused = isRefused(error) || goesElsewhere;
    // Each node may refuse a call once without using up the call's retries.
    const free = attempt !== undefined && failed.add(attempt.node, error) && refused && !direct &&
      knowsAnother(this.#plan, failed.nodes);
    const allowed = free || failed.retries < (options?.retries ?? retries);
    if (!allowed || !calls.retry(this.made, error, attempt?.isStranded || goesElsewhere)) {
      if (attempt !== undefined) failed.attempts.pop();
      throw this.#final(error);
    }
    if (free) return;
    const pause = Promise.withResolvers<void>();
    const wait = backoff(pauses, ++failed.retries, system.random.next());
    // The caller still waits for the response, so the process must not end in the meantime.
    system.clock.after(wait, pause.resolve, { background: false });
    await untilAborted(pause.promise, this.signal);
    // After a refusal, the registry is read again before the retry, because it may know other nodes by now.
    const selector = refused ? selectorOf(this.#plan) : undefined;
    if (selector !== undefined) await untilAborted(selector.refresh(target.service), this.signal);
  }

  /**
   * A 404 of a program behind the sidecar comes from a handler that has run, or from a version that lacks the method. Keeps
   * the call from the nodes where a repeat is useless or harmful, and returns whether another node is left.
   */
  #leavesProgram({ node, record: { version, endpoints }, route }: Attempt, error: MuonError): boolean {
    if (givenReason(error) !== "plain_not_found" || !("sidecar" in node.metadata)) return false;
    // Without a version or described methods, nothing tells the releases of a program apart, so each node may differ.
    const triesEachNode = route.idempotent ||
      (version === DEFAULT_VERSION && !endpoints.some(({ name }) => name === route.endpoint));
    const filter: Filter = {
      name: "after a 404",
      keep: (other) => other.node.id !== node.id && (triesEachNode || other.service.version !== version),
    };
    const { filters = [], weights } = this.#plan.added ?? {};
    this.#plan.added = { filters: [...filters, filter], weights };
    return knowsAnother(this.#plan, this.tried);
  }

  /** Returns the call's error after its last attempt has failed. */
  #final(error: MuonError): MuonError {
    // Another program now uses the address of a former node. A caller who used the service's name only needs to know
    // that the service is unavailable.
    const failure = this.#plan.options?.address === undefined && isMisdirected(error)
      ? new MuonError("unavailable", error.detail, { id: error.id, notProcessed: true, cause: error })
      : error;
    // The last attempt did not run, but an earlier one may have.
    return (failure.notProcessed ? this.#failed?.doubt ?? this.#failed?.notFound ?? failure : failure).at(
      this.where,
    );
  }

  #settle(attempts: Promise<unknown>): void {
    attempts.then((output) => {
      this.#closeOpenAttempt();
      this.#call.resolve(output);
    }, (error) => {
      this.#closeOpenAttempt();
      this.#call.reject(error);
    });
  }

  #closeOpenAttempt(): void {
    this.#open?.attempt.cancel(canceled());
    this.#open = undefined;
  }

  #now(): number {
    return this.#plan.client.system.clock.now();
  }
}
