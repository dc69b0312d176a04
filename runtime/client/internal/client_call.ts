/**
 * A call that a client makes, in six steps:
 *
 * 1. `start` sets the deadline and runs the call's interceptors.
 * 2. The client picks a node (pick_node.ts).
 * 3. The client looks the endpoint up in the node's record, and connects to the node (attempt.ts).
 * 4. It encodes and sends the input.
 * 5. It gets the response, or an error.
 * 6. If the attempt failed, the client may begin again at step 2 (call_attempts.ts).
 *
 * @module
 */

import { Values } from "../../base/model/context.ts";
import type { Kind } from "../../base/model/definition.ts";
import { leftEndless } from "../../base/model/endless.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Invocation } from "../../base/model/interceptor.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { Resource } from "../../base/model/resource.ts";
import { TRACEPARENT } from "../../base/model/trace.ts";
import type { CallHandle } from "../../transport/transport.ts";
import { isStream } from "../../base/util/async.ts";
import { CallAttempts, type RetriedCall } from "./call_attempts.ts";
import { CallLifetime, type EndableCall } from "./call_lifetime.ts";
import { errorForCaller } from "./callers.ts";
import type { CallPlan } from "./client_core.ts";
import { explainedTimeout } from "./inputs.ts";
import { PassedInput } from "./passed_input.ts";
import { canceled } from "../pending_call.ts";
import { missingError } from "./pick_node.ts";
import {
  furtherCalls,
  isReopened,
  isRepeatable,
  type OpenedStream,
  ReopenedStream,
} from "./reopened_stream.ts";

/** One call of a client, with all its attempts. Interceptors get it as their {@link Invocation}. */
export class ClientCall implements RetriedCall, CallHandle, EndableCall {
  readonly side = "client";
  readonly context: undefined = undefined;
  metadata: Metadata = Metadata.EMPTY;
  attempt = 0;
  filters: Invocation["filters"] = undefined;
  weights: Invocation["weights"] = undefined;
  readonly #plan: CallPlan;
  readonly #passed: PassedInput;
  readonly #life: CallLifetime;
  readonly #attempts: CallAttempts;
  #values: Values | undefined = undefined;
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
    this.#attempts = new CallAttempts(plan, this);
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

  get life(): CallLifetime {
    return this.#life;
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
    return this.#attempts.route?.kind;
  }

  get node(): Node | undefined {
    return this.#attempts.current?.node;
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

  get ended(): MuonError | undefined {
    return this.#life.error;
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
    if (options?.idempotencyKey !== undefined) this.#attempts.setKey(options.idempotencyKey);
    try {
      if (parent !== undefined) this.metadata = parent.forwarded.with(this.metadata);
      this.#life.listen();
      if (this.ended !== undefined) return;
      if (client.aroundCall === undefined) return this.#attempts.start(this.#life.began);
      this.#attempts.limit(this.endpoint);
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
    this.#reopened = undefined;
    const { filters, weights } = this;
    this.#plan.added = filters === undefined && weights === undefined ? undefined : { filters, weights };
    const { promise } = this.#outcome = Promise.withResolvers();
    this.#attempts.start(this.#now());
    return promise;
  }

  /** Sends the input to the picked node and returns the response. The attempt's interceptors run around this. */
  async send(): Promise<unknown> {
    this.#check("An attempt's interceptor", this.#sending);
    this.#sending = true;
    try {
      return await this.#attempts.send();
    } finally {
      this.#sending = false;
    }
  }

  /** Takes the place of an endless or resumable stream. `first` is that stream, if it has begun. */
  reopen(first?: OpenedStream): ReopenedStream {
    const call = furtherCalls(this.#plan, this.#attempts, (plan) => {
      const next = new ClientCall(plan);
      plan.pending.cancelWith(next);
      next.start();
    });
    return this.#reopened = new ReopenedStream(first, {
      client: this.#plan.client,
      call,
      route: this.#attempts.route!,
      mayRepeat: isRepeatable(this.#attempts),
    });
  }

  /** The attempts have succeeded. The call's interceptors get the output first. */
  resolve(output: unknown): void {
    const answers = this.#attempts.current?.answers;
    if (
      answers !== undefined && isReopened(this.#plan, this.#attempts) && this.#reopened === undefined &&
      isStream(output)
    ) {
      output = this.reopen({ ...answers, items: output });
    }
    const outcome = this.#outcome;
    this.#outcome = undefined;
    if (outcome === undefined) this.#deliver(output);
    else outcome.resolve(output);
  }

  /** The attempts have failed. The call's interceptors get the error first. */
  reject(error: unknown): void {
    const outcome = this.#outcome;
    this.#outcome = undefined;
    if (outcome === undefined) this.#lose(error);
    else outcome.reject(error);
  }

  /** The call has succeeded. The caller gets the output. */
  #deliver(output: unknown): void {
    this.#passed.forget();
    const { client, pending } = this.#plan;
    const { answered, header, trailer = Metadata.EMPTY } = this.#attempts.current ?? {};
    const answers = this.#reopened ?? this.#attempts.current?.answers;
    if (answers === undefined || !isStream(output)) {
      answers?.cancel(canceled());
      if (pending.settled) return;
      this.#life.end();
      this.#count(client.aroundCall === undefined ? answered! : this.#now());
      return pending.succeed(output, trailer, header);
    }
    if (this.#plan.options?.totalTimeout !== undefined) this.#life.watch();
    else if (this.#attempts.current?.answers !== undefined || this.#attempts.hasDefaultTimeout) {
      this.#life.unwatch();
    } else {
      // The stream was interrupted before its first item, so the timeout goes on until a further call brings one.
      this.#life.watch();
      answers.header().then(() => this.#life.unwatch(), () => {});
    }
    answers.trailer
      .then(
        () => this.#count(this.#now()),
        (error) => client.calls.fail(this.#attempts.made, MuonError.from(error)),
      )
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
    const error = errorForCaller(explainedTimeout(thrown, this.#whyLate()), {
      where: this.#attempts.where,
      callers,
      site,
    });
    calls.fail(this.#attempts.made, error);
    pending.fail(error, callers === "await" ? callers : undefined);
  }

  /** Says what may have used up the call's time, if its time is over. */
  #whyLate(): string | undefined {
    const { current } = this.#attempts;
    if (current === undefined || this.#life.left(this.#now()) > 0) return undefined;
    if (current.isSendingInput) {
      return "the input was still being sent, and the timeout includes the time for that: raise the option timeout";
    }
    if (this.kind === "server" || this.kind === "bidi") {
      return "a stream whose first item may be late needs the option timeout on its method or its call, as timeout: Infinity";
    }
    // Tools read plain methods in a loop, too, so this text must fit both.
    const mayStream = this.kind === undefined && this.#plan.pending.iterated;
    return mayStream && this.#plan.options?.timeout === undefined
      ? "if the method needs longer for its first value, raise the option timeout"
      : undefined;
  }

  /** Ends the call on both sides. The caller gets the error at once. */
  cancel(error: MuonError): void {
    // Nobody knows when a signal's time will be up, so the wait for a missing service could not end before.
    if (error.status === "deadline_exceeded" && this.attempt === 1 && this.node === undefined) {
      error = missingError(this.#plan) ?? error;
    }
    if (!this.#life.abort(error)) return;
    this.#attempts.cancel(error);
    this.#reopened?.cancel(error);
    this.#lose(error);
  }

  /** Takes an endless stream off its connection. Its reader waits, as after the stop of the stream's node. */
  disconnect(): void {
    this.#attempts.cancel(leftEndless());
  }

  /** Ends the call at its deadline. If the call waits only for the response, the connection does this instead. */
  expire(): void {
    if (this.#attempts.liftDefaultTimeout()) return;
    const isTotal = this.#plan.pending.settled && this.#plan.options?.totalTimeout !== undefined;
    const unknown = this.attempt > 0 && this.node === undefined;
    this.cancel(
      new MuonError(
        "deadline_exceeded",
        `${isTotal ? "The stream did not end" : "No answer"} within ${Math.round(this.#life.timeout)} ms` +
          (unknown ? `: the registry has not said who serves "${this.service}"` : ""),
        { id: "muon.client" },
      ),
    );
  }

  /** Counts a successful call. */
  #count(at: number): void {
    const { client, target } = this.#plan;
    target.stats ??= client.calls.of({ ...this.#attempts.made, listed: true });
    target.stats.succeed(at - this.#life.began);
    target.stats.senders.count(this.parent?.service);
  }

  /** Throws if the call has ended, or if an interceptor may not continue it now. */
  #check(who: string, busy: boolean): void {
    if (this.ended !== undefined) throw this.ended;
    if (!busy && this.#attempts.current?.inputUsed !== true) return;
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
