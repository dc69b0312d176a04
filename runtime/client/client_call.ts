/**
 * A call that a client makes, in six steps:
 *
 * 1. `start` sets the deadline and runs the call's interceptors.
 * 2. The client picks a node (pick_node.ts).
 * 3. The client looks the endpoint up in the node's record, and connects to the node (attempt.ts).
 * 4. It encodes and sends the input.
 * 5. It gets the response, or an error.
 * 6. If the attempt failed, `#retry` may begin again at step 2.
 *
 * @module
 */

import { Values } from "../model/context.ts";
import type { Kind } from "../model/definition.ts";
import { applies } from "../model/edition.ts";
import { isEndOfEndless, ONE_STREAM } from "../model/endless.ts";
import { givenReason, isMisdirected, isRefused, MuonError, type Where } from "../model/errors.ts";
import type { Invocation } from "../model/interceptor.ts";
import { Metadata } from "../model/metadata.ts";
import { backoff } from "../model/policy.ts";
import { hasDefaultTimeout } from "../model/policy_provider.ts";
import type { Node } from "../model/record/record.ts";
import { IDEMPOTENCY_KEY } from "../model/idempotency.ts";
import { isRenewal } from "../model/renewal.ts";
import type { Resource } from "../model/resource.ts";
import { TRACEPARENT } from "../model/trace.ts";
import type { Pick } from "../selector/selector.ts";
import { uuid } from "../system/entropy.ts";
import type { CallHandle } from "../transport/transport.ts";
import { isStream, untilAborted } from "../util/async.ts";
import { Attempt, type AttemptedCall } from "./attempt.ts";
import { CallLifetime, type EndableCall } from "./call_lifetime.ts";
import { errorForCaller } from "./callers.ts";
import type { CallPlan } from "./client_core.ts";
import { whileSending } from "./inputs.ts";
import type { MadeCall } from "./made_calls.ts";
import { PassedInput } from "./passed_input.ts";
import { canceled, PendingCall } from "./pending_call.ts";
import { hasOneNode, knowsAnother, pickLater, pickNow, selectorOf } from "./pick_node.ts";
import { type OpenedStream, ReopenedStream } from "./reopened_stream.ts";
import { FailedAttempts, isUnavailableInGrpc, mayRetry } from "./retries.ts";
import { choosesNode, type Route, whereOf } from "./target.ts";

/** One call of a client, with all its attempts. Interceptors get it as their {@link Invocation}. */
export class ClientCall implements Invocation, CallHandle, AttemptedCall, EndableCall {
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
  /** The current attempt, once its node is picked. */
  #current: Attempt | undefined = undefined;
  /** What the record of the last picked node says about the endpoint. */
  #route: Route | undefined = undefined;
  #failed: FailedAttempts | undefined = undefined;
  /** Takes the place of the attempt's stream, if the method is endless. */
  #reopened: ReopenedStream | undefined = undefined;
  /** Settles the promise that `run` returned to the call's interceptors. */
  #outcome: PromiseWithResolvers<unknown> | undefined = undefined;
  /** Whether the call has the default timeout only because no node has declared the endpoint yet. */
  #awaitsTimeout = false;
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

  /** For interceptors. The client itself uses `passed`. */
  get input(): unknown {
    return this.#passed.lend();
  }

  set input(input: unknown) {
    this.#passed.replace(input);
  }

  get passed(): PassedInput {
    return this.#passed;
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
    return this.#life.signal;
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
    const { client: { policy }, options } = this.#plan;
    const { endpoint, idempotent, keyed } = this.#route!;
    if (!idempotent && !(keyed && this.metadata.has(IDEMPOTENCY_KEY))) return false;
    return (this.#failed?.retries ?? 0) < (options?.retries ?? policy.call(this.service, endpoint).retries);
  }

  get traceparent(): string | undefined {
    return this.metadata.get(TRACEPARENT);
  }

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
      if (this.ended !== undefined) return;
      if (client.aroundCall === undefined) return this.#makeAttempts(this.#life.began);
      this.#limit(this.endpoint);
      this.#life.watch();
      Promise.resolve(client.aroundCall(this)).then(
        (output) => this.#deliver(output),
        (error) => this.#lose(error),
      );
    } catch (error) {
      this.#lose(error);
    }
  }

  /** Makes attempts until one succeeds or no retry is allowed. The call's interceptors run around this. */
  run(): Promise<unknown> {
    this.#check("A call's interceptor", this.#outcome !== undefined);
    this.#current = this.#failed = this.#reopened = undefined;
    const { filters, weights } = this;
    this.#plan.added = filters === undefined && weights === undefined ? undefined : { filters, weights };
    const { promise } = this.#outcome = Promise.withResolvers();
    this.#makeAttempts(this.#now());
    return promise;
  }

  /**
   * Makes the attempts. Most calls take a short path: if the node is known and connected, the input is sent before this
   * returns, and the attempt calls `succeeded` or `failed` later. That needs no promise and no timer.
   *
   * @param now The time in ms on the steady clock.
   */
  #makeAttempts(now: number): void {
    this.attempt = 1;
    try {
      const pick = this.#isPlain() ? pickNow(this.#plan, undefined) : undefined;
      if (pick !== undefined) {
        const attempt = this.#begin(pick, now);
        const { connection } = attempt;
        if (connection !== undefined && attempt.completeRoute(connection) === undefined) {
          return attempt.send(connection, this.#life.left(now));
        }
      }
    } catch (error) {
      return this.failed(error);
    }
    if (this.#current === undefined) this.#limit(this.endpoint);
    this.#life.watch();
    this.#settle(this.#try().catch((error) => this.#retry(error)));
    this.#passed.keep();
  }

  /** Whether the call has a single input, and no code of the user picks its nodes or runs around its attempts. */
  #isPlain(): boolean {
    const { client: { aroundAttempt, near, choosers }, options } = this.#plan;
    return aroundAttempt === undefined && near === undefined && !choosers && !this.#passed.isStream &&
      (options === undefined ||
        (options.address === undefined && options.credentials === undefined && !choosesNode(options)));
  }

  /** Makes one attempt. */
  async #try(): Promise<unknown> {
    const { aroundAttempt } = this.#plan.client;
    const attempt = this.#current ?? this.#begin(
      pickNow(this.#plan, this.tried) ?? await pickLater(this.#plan, this.tried, this.signal),
      this.#now(),
    );
    const output = await (aroundAttempt === undefined ? this.send() : aroundAttempt(this));
    attempt.end();
    return output;
  }

  #begin(pick: Pick, now: number): Attempt {
    const attempt = this.#current = new Attempt(this.#plan, this, { pick, began: now });
    const { endpoint, timeout, provisional = false } = this.#route = attempt.route;
    if (this.attempt === 1) {
      this.#limit(endpoint, timeout);
      this.#awaitsTimeout = provisional;
    }
    if (!provisional) this.#provideKey(attempt);
    return attempt;
  }

  /** The node of the current attempt has declared the endpoint's options, or does not tell them. */
  routed(): void {
    const attempt = this.#current!;
    const { endpoint, timeout } = this.#route = attempt.route;
    if (this.#awaitsTimeout && (timeout !== undefined || endpoint !== this.endpoint)) {
      this.#limit(endpoint, timeout);
    }
    if (attempt.route.listed) this.#awaitsTimeout = false;
    this.#provideKey(attempt);
  }

  #provideKey(attempt: Attempt): void {
    if (attempt.route.keyed) {
      if (!attempt.route.requiresKey && !this.metadata.has(IDEMPOTENCY_KEY)) {
        this.#setKey(uuid(this.#plan.client.system.entropy));
      }
    } else if (this.#failed?.doubt !== undefined) {
      // This version of the service would ignore the key, and run the call a second time.
      attempt.end(canceled());
      throw this.#failed.doubt;
    }
  }

  #setKey(key: string): void {
    this.metadata = this.metadata.with({ [IDEMPOTENCY_KEY]: key });
  }

  /** Sets the timeout: that of the call's options, else that of the endpoint's definition, else that of the policy. */
  #limit(endpoint: string, defined?: number): void {
    const { options } = this.#plan;
    this.#life.limit(options?.totalTimeout ?? options?.timeout ?? defined ?? this.#policyTimeout(endpoint));
  }

  /** With the edition, the deadline of the method that makes this call replaces muon's default. */
  #policyTimeout(endpoint: string): number {
    const { client: { policy }, parent } = this.#plan;
    const inherits = parent?.deadline !== undefined && parent.invocation?.kind !== "event" &&
      applies("inheritedDeadline", parent) && hasDefaultTimeout(policy);
    return inherits ? Infinity : policy.call(this.service, endpoint).timeout;
  }

  /** Sends the input to the picked node and returns the response. The attempt's interceptors run around this. */
  async send(): Promise<unknown> {
    this.#check("An attempt's interceptor", this.#sending);
    this.#sending = true;
    try {
      return await this.#current!.run();
    } finally {
      this.#sending = false;
    }
  }

  /** The attempt on the short path has succeeded. */
  succeeded(output: unknown): void {
    this.#current!.end();
    this.#resolve(output);
  }

  /** The attempt on the short path has failed. */
  failed(error: unknown): void {
    if (this.ended === undefined) this.#life.watch();
    this.#settle(this.#retry(error));
  }

  /** Repeats a failed attempt while that is allowed and may help. Throws the error of the last attempt. */
  async #retry(thrown: unknown): Promise<unknown> {
    for (;;) {
      if (isEndOfEndless(thrown) && this.#reopens && this.ended === undefined) {
        this.#current!.end(canceled());
        return this.#reopen(undefined);
      }
      await this.#beforeRetry(this.ended ?? MuonError.from(thrown, { id: "muon.client" }));
      this.attempt++;
      this.#current = undefined;
      try {
        return await this.#try();
      } catch (error) {
        thrown = error;
      }
    }
  }

  /** Waits until the call may be repeated. Throws the call's error if it may not. */
  async #beforeRetry(error: MuonError): Promise<void> {
    const { client: { aroundAttempt, calls, policy, system }, options, target } = this.#plan;
    const attempt = this.#current;
    // An attempt's interceptor may have changed the input for the next attempt.
    if (aroundAttempt !== undefined) this.#passed.takeBack();
    // The attempt may have failed before it has encoded the input.
    if (givenReason(error) !== "unencodable") this.#passed.keep();
    const moves = isRenewal(error);
    // The selector holds nothing against a node whose call was canceled.
    attempt?.end(moves ? canceled() : error);
    if (error.status === "unauthenticated") await options?.credentials?.refused?.();
    const direct = hasOneNode(this.#plan);
    const idempotent = this.#route?.idempotent === true;
    const harmless = mayRetry(error, idempotent) ||
      (idempotent && attempt?.isGrpc === true && isUnavailableInGrpc(error) &&
        applies("grpcRetries", this.#plan.parent));
    const keyed = this.#route?.keyed === true && this.metadata.has(IDEMPOTENCY_KEY);
    if (
      // Without a node, a retry does not help, unless an earlier attempt had one: its replacement may still register.
      (attempt === undefined && this.#failed === undefined) ||
      this.ended !== undefined || attempt?.inputUsed === true || this.#life.left(this.#now()) <= 0 ||
      !(harmless || mayRetry(error, keyed)) || (direct && isMisdirected(error))
    ) throw this.#final(error);
    // It is no retry: each connection has served other calls, and the deadline ends this one.
    if (moves) return;
    const failed = this.#failed ??= new FailedAttempts();
    if (!harmless) failed.doubt = error;
    const { retries, ...pauses } = policy.call(target.service, this.#route?.endpoint ?? target.endpoint);
    const refused = isRefused(error);
    // Each node may refuse a call once without using up the call's retries.
    const free = attempt !== undefined && failed.add(attempt.node, error) && refused && !direct &&
      knowsAnother(this.#plan, failed.nodes);
    const allowed = free || failed.retries < (options?.retries ?? retries);
    if (!allowed || !calls.retry(this.#made, error, attempt?.isStranded)) {
      if (attempt !== undefined) failed.attempts.pop();
      throw this.#final(error);
    }
    if (free) return;
    const pause = Promise.withResolvers<void>();
    const wait = backoff(pauses, ++failed.retries, system.random.next());
    // The caller still waits for the response, so the process must not end in the meantime.
    system.clock.after(wait, pause.resolve, { background: false });
    await untilAborted(pause.promise, this.signal);
    const selector = refused ? selectorOf(this.#plan) : undefined;
    if (selector !== undefined) await untilAborted(selector.refresh(target.service), this.signal);
  }

  /** Returns the call's error after its last attempt has failed. */
  #final(error: MuonError): MuonError {
    // Another program now uses the address of a former node. A caller who used the service's name only needs to know
    // that the service is unavailable.
    const failure = this.#plan.options?.address === undefined && isMisdirected(error)
      ? new MuonError("unavailable", error.detail, { id: error.id, notProcessed: true, cause: error })
      : error;
    // The last attempt did not run, but an earlier one may have.
    return (failure.notProcessed ? this.#failed?.doubt ?? failure : failure).at(this.#where);
  }

  /** Whether the method is called again after a stop. An input that is a stream cannot be sent twice. */
  get #reopens(): boolean {
    return this.#route?.endless === true && !this.#passed.isStream &&
      !(ONE_STREAM in (this.#plan.options ?? {}));
  }

  /** Each further call is like a retry: it has the first input, and the call's interceptors see one stream. */
  #reopen(first: OpenedStream | undefined): ReopenedStream {
    const { client, options } = this.#plan;
    const input = this.#passed.copy();
    const own = { ...options, metadata: this.metadata, [ONE_STREAM]: true };
    const call = (): PendingCall => {
      const pending = new PendingCall(() => {});
      const plan: CallPlan = { ...this.#plan, client: { ...client, aroundCall: undefined }, span: undefined };
      const next = new ClientCall({ ...plan, input: input(), options: own, pending });
      pending.cancelWith(next);
      next.start();
      return pending;
    };
    return this.#reopened = new ReopenedStream(first, { client, call });
  }

  #settle(attempts: Promise<unknown>): void {
    attempts.then((output) => this.#resolve(output), (error) => this.#reject(error));
  }

  /** The attempts have succeeded. The call's interceptors get the output first. */
  #resolve(output: unknown): void {
    const answers = this.#current?.answers;
    if (answers !== undefined && this.#reopens && this.#reopened === undefined && isStream(output)) {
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
    if (outcome === undefined) this.#lose(error);
    else outcome.reject(error);
  }

  /** The call has succeeded. The caller gets the output. */
  #deliver(output: unknown): void {
    this.#passed.forget();
    const { client, pending } = this.#plan;
    const { answered, header, trailer = Metadata.EMPTY } = this.#current ?? {};
    const answers = this.#reopened ?? this.#current?.answers;
    if (answers === undefined || !isStream(output)) {
      answers?.cancel(canceled());
      if (pending.settled) return;
      this.#life.end();
      this.#count(client.aroundCall === undefined ? answered! : this.#now());
      return pending.succeed(output, trailer, header);
    }
    if (this.#plan.options?.totalTimeout === undefined) this.#life.unwatch();
    else this.#life.watch();
    answers.trailer
      .then(() => this.#count(this.#now()), (error) => client.calls.fail(this.#made, MuonError.from(error)))
      .finally(() => this.#life.end());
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

  /** The call has failed. The caller gets the error. */
  #lose(thrown: unknown): void {
    const { client: { callers, calls }, pending, site } = this.#plan;
    this.#life.end();
    if (pending.settled) return;
    const isLate = this.#current?.isSendingInput === true && this.#life.left(this.#now()) <= 0;
    const error = errorForCaller(isLate ? whileSending(thrown) : thrown, {
      where: this.#where,
      callers,
      site,
    });
    calls.fail(this.#made, error);
    pending.fail(error, callers === "await" ? callers : undefined);
  }

  /** Ends the call on both sides. The caller gets the error at once. */
  cancel(error: MuonError): void {
    if (!this.#life.abort(error)) return;
    this.#current?.cancel(error);
    this.#reopened?.cancel(error);
    this.#lose(error);
  }

  /** Ends the call at its deadline. If the call waits only for the response, the connection does this instead. */
  expire(): void {
    const unknown = this.attempt > 0 && this.node === undefined;
    this.cancel(
      new MuonError(
        "deadline_exceeded",
        `${this.#plan.pending.settled ? "The stream did not end" : "No answer"} within ${
          Math.round(this.#life.timeout)
        } ms` +
          (unknown ? `: the registry has not said who serves "${this.service}"` : ""),
        { id: "muon.client" },
      ),
    );
  }

  /** Counts a successful call. */
  #count(at: number): void {
    const { client, target } = this.#plan;
    target.stats ??= client.calls.of({ ...this.#made, listed: true });
    target.stats.succeed(at - this.#life.began);
    target.stats.senders.count(this.parent?.service);
  }

  /** The call, for statistics and logs. */
  get #made(): MadeCall {
    const { service, attempt, node, traceparent } = this;
    const { endpoint, listed } = this.#route ?? { endpoint: this.endpoint, listed: false };
    const from = this.parent?.service;
    return { service, endpoint, from, listed, began: this.#life.began, attempt, node, traceparent };
  }

  get #where(): Where {
    const attempts = this.#failed?.attempts ?? [];
    return { ...whereOf(this.#plan.target, this.node), ...(attempts.length === 0 ? {} : { attempts }) };
  }

  /** Throws if the call has ended, or if an interceptor may not continue it now. */
  #check(who: string, busy: boolean): void {
    if (this.ended !== undefined) throw this.ended;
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
