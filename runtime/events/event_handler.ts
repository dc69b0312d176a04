/**
 * Passes the broker's deliveries to the handlers of subscriptions.
 *
 * @module
 */

import { type Delivery, type DeliveryResult, isPostponement, verdictOf } from "../broker/broker.ts";
import type { Codecs } from "../codec/codecs.ts";
import { type ServiceDefinition, type SubscriptionDefinition, timeoutProblem } from "../model/definition.ts";
import { messageOf, MuonError } from "../model/errors.ts";
import { isPromise } from "../util/async.ts";
import { type Handler, type Interceptor, interceptorsProblem } from "../model/interceptor.ts";
import { mayWrite, roundMs, writes } from "../system/log.ts";
import { validateDelivered } from "../model/schema/converted_json.ts";
import type { AnySchema } from "../model/schema/schema.ts";
import type { OpenSpan, SpanEnd, SpanRecorder } from "../model/span.ts";
import { isSampled, traceOfEvent, TRACEPARENT, validTraceparent } from "../model/trace.ts";
import { joinSpan } from "../server/call_span.ts";
import { BEFORE_INTERCEPTORS, type InterceptorNeeds } from "../server/interceptor_needs.ts";
import { interceptOnServer } from "../server/copied_calls.ts";
import { ServerCall, type ServerCallHost } from "../server/server_call.ts";
import { memberOf } from "../server/table.ts";
import { withCauses } from "../system/causes.ts";
import type { EventResult, SubscriptionStats } from "./event_stats.ts";
import { metadataOf, readEvent } from "./event_codec.ts";
import { EVENT_TIMEOUT, EventCarrier, RunningEvents } from "./event_carrier.ts";
import { ACCOUNT_HEADER, CARRIED } from "./event_credentials.ts";

/** Options of {@link eventHandler}. */
export interface EventHandlerOptions {
  /** The service that subscribes. */
  readonly definition: ServiceDefinition;
  /** Its subscription. */
  readonly subscription: SubscriptionDefinition;
  /** The object that has the handler method. */
  readonly implementation: object;
  /** Decode events. */
  readonly codecs: Codecs;
  /** What the handler's context needs. */
  readonly host: ServerCallHost;
  /** Records the events of sampled traces, and those that fail. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /** Whether another node may read an event that this one cannot. @default {none can} */
  readonly othersMayRead?: (() => Promise<boolean>) | undefined;
  /** Counts the results. */
  readonly stats: SubscriptionStats;
  /** Run around the handler, outermost first. The subscription's own interceptors run inside them. */
  readonly interceptors: readonly Interceptor[];
}

/**
 * Creates the function that handles the deliveries of a subscription.
 *
 * An event that cannot be decoded or does not fit the schema becomes a dead letter at once, unless another node may
 * read it. Then, or if the handler throws or exceeds the subscription's timeout, the broker's retry rules apply.
 *
 * @throws {TypeError} If the member is missing, or the subscription's timeout or interceptors are invalid.
 */
export function eventHandler(options: EventHandlerOptions): (delivery: Delivery) => Promise<DeliveryResult> {
  const { definition, subscription, codecs, host, stats, recorder } = options;
  const method = memberOf(definition, options.implementation, subscription.member);
  const what = `event on ${subscription.topic}`;
  const problem = timeoutProblem(subscription.timeout) ?? interceptorsProblem(subscription);
  if (problem !== undefined) {
    throw new TypeError(`Cannot subscribe "${definition.name}" to "${subscription.topic}": ${problem}`);
  }
  const { timeout = EVENT_TIMEOUT } = subscription;
  // Errors of the validation below. The handler may throw an error with the same status, from a call that it made: then
  // a retry may help.
  const unfit = new WeakSet<object>();
  const { input } = subscription;
  const checked = async (event: unknown, schema: AnySchema): Promise<unknown> => {
    if (event === null && subscription.tombstones) return null;
    try {
      return await validateDelivered(schema, event, what);
    } catch (error) {
      if (error instanceof MuonError) unfit.add(error);
      throw error;
    }
  };
  const interceptors: readonly (Interceptor & InterceptorNeeds)[] = [
    ...options.interceptors,
    ...subscription.interceptors ?? [],
  ];
  const intercepted: Handler = interceptOnServer(
    interceptors,
    input === undefined
      ? (invocation) => method(invocation.input, invocation.context!)
      : async (invocation) => await method(await checked(invocation.input, input), invocation.context!),
  );
  for (const one of interceptors) one.joinSubscription?.(subscription, definition.name);
  const handle: Handler = (call) => {
    const before = BEFORE_INTERCEPTORS.get(subscription);
    return before === undefined ? intercepted(call) : before.handle(call, intercepted);
  };
  const log = host.log.with({ service: definition.name, topic: subscription.topic });
  const running = new RunningEvents({
    clock: host.clock,
    timeout,
    onLate: ({ message, attempt }) =>
      log.warn("event handler ended after its timeout, its result is ignored", {
        id: message.id,
        attempt,
        timeout,
        trace: traceOfEvent(message),
      }),
  });
  const forwards = definition.forward.some((key) => key.toLowerCase() === "authorization");
  const verbose = mayWrite(log, "debug");

  return async (delivery) => {
    const carrier = new EventCarrier(delivery, running);
    const { message: { id }, attempt } = delivery;
    const began = host.clock.now();
    const metadata = metadataOf(delivery.message.header);
    const published = validTraceparent(metadata.get(TRACEPARENT));
    const traceparent = published ?? carrier.traceparent;
    const what = { kind: "consumer", service: definition.name, endpoint: delivery.topic } as const;
    let span: OpenSpan | undefined;
    const over = (result: EventResult, why?: SpanEnd, thrown?: unknown): number => {
      const ms = host.clock.now() - began;
      stats.count(result, { attempt, ms });
      if (result !== "postponed") stats.recent.add(began + ms, result === "ok" ? "ok" : "internal");
      if (span !== undefined) span.end(why, thrown);
      else if (recorder !== undefined && (why !== undefined || ms > recorder.slow)) {
        recorder.keep({ ...what, ...why, ms }, traceparent);
      }
      return roundMs(ms);
    };
    const refuse = async (error: unknown): Promise<DeliveryResult> => {
      const end = failureOf(error);
      const fields = { id, reason: end.detail, trace: traceOfEvent(delivery.message) };
      if (await options.othersMayRead?.()) {
        over("error", end, error);
        log.warn("event left to another version of the service", { ...fields, attempt });
        throw error;
      }
      over("dead_letter", end, error);
      log.error("event refused", fields);
      return { deadLetter: end.detail };
    };
    let call: ServerCall;
    try {
      call = new ServerCall(host, {
        service: definition,
        subscription,
        endpoint: delivery.topic,
        kind: "event",
        input: readEvent(delivery.message, codecs, subscription),
        metadata,
        carrier,
      });
    } catch (error) {
      return await refuse(error);
    }
    const account = delivery.message.header[ACCOUNT_HEADER];
    if (account !== undefined) call.values.set(CARRIED, { account, forwards });
    if (recorder !== undefined) {
      // A publisher that sends no trace has not decided.
      const isRecorded = recorder.samples(published === undefined ? undefined : isSampled(published));
      if (isRecorded) joinSpan(call, span = recorder.open(what, traceparent, metadata));
      if (span !== undefined) recorder.payloads?.add(span, "input", call.input);
    }
    try {
      const output = span?.within === undefined ? handle(call) : span.within(() => handle(call));
      const verdict = verdictOf(isPromise(output) ? await carrier.inTime(output) : output);
      const ms = verdict === undefined
        ? over("ok")
        : isPostponement(verdict)
        ? over("postponed")
        : "retry" in verdict
        ? over("retry", { status: "aborted", detail: "The handler asked for another delivery" })
        : over("dead_letter", { status: "aborted", detail: verdict.deadLetter });
      if (verbose && writes(log, "debug")) {
        log.debug("event handled", { id, attempt, ms, trace: call.traceId, ...verdict });
      }
      return verdict;
    } catch (error) {
      if (typeof error === "object" && error !== null && unfit.has(error)) return await refuse(error);
      const { status, detail } = failureOf(error);
      const ms = over("error", { status, detail: withCauses(detail, error) }, error);
      log.warn("event handler failed", { id, attempt, ms, trace: call.traceId, error });
      throw forBroker(error);
    } finally {
      carrier.end();
    }
  };
}

/** A broker keeps only the message of the last error as the reason of a dead letter, so the message gets the causes. */
function forBroker(error: unknown): unknown {
  const message = messageOf(error);
  const reason = withCauses(message, error);
  return reason === message ? error : new Error(reason, { cause: error });
}

function failureOf(error: unknown): Pick<MuonError, "status" | "detail"> {
  const { status, detail } = MuonError.from(error);
  return { status, detail };
}
