/**
 * Passes the broker's deliveries to the handlers of subscriptions.
 *
 * @module
 */

import { type Delivery, type DeliveryResult, isPostponement, verdictOf } from "../../broker/broker.ts";
import type { Codecs } from "../../codec/codecs.ts";
import {
  type ServiceDefinition,
  type SubscriptionDefinition,
  timeoutProblem,
} from "../../base/model/definition.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import { isPromise } from "../../base/util/async.ts";
import { type Handler, type Interceptor, interceptorsProblem } from "../../base/model/interceptor.ts";
import { mayWrite, roundMs, writes } from "../../base/log/log.ts";
import { validateDelivered } from "../../base/schema/converted_json.ts";
import type { AnySchema } from "../../base/schema/schema.ts";
import type { OpenSpan, SpanEnd, SpanRecorder } from "../../base/model/span.ts";
import { isSampled, traceOfEvent, TRACEPARENT, validTraceparent } from "../../base/model/trace.ts";
import { interceptOnServer, joinSpan, memberOf } from "../../server/server.ts";
import type { InterceptorNeeds } from "../../server/guard.ts";
import { type ServedSubscription, ServerCall, type ServerCallHost } from "../../server/server_call.ts";
import { withCauses } from "../../base/log/causes.ts";
import type { EventResult, SubscriptionStats } from "./event_stats.ts";
import { metadataOf, readEvent } from "./event_codec.ts";
import { EVENT_TIMEOUT, EventCarrier, RunningEvents } from "./event_carrier.ts";
import { ACCOUNT_HEADER, CARRIED_ACCOUNT } from "../credentials.ts";

/** Options of {@link eventHandler}. */
export interface EventHandlerOptions {
  /** The service that subscribes. */
  readonly definition: ServiceDefinition;
  /** The subscription whose deliveries are handled. */
  readonly subscription: SubscriptionDefinition;
  /** The object that has the handler method. */
  readonly implementation: object;
  /** The codecs that decode events. */
  readonly codecs: Codecs;
  /** The dependencies of the handler's context. */
  readonly host: ServerCallHost;
  /** Records the events of sampled traces, and those that fail. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /**
   * Returns whether another node, such as another version of the service, may be able to read an event that this node
   * cannot read. @default {no other node can}
   */
  readonly othersMayRead?: (() => Promise<boolean>) | undefined;
  /** Counts the results of the deliveries. */
  readonly stats: SubscriptionStats;
  /** The interceptors that run around the handler, outermost first. The subscription's own interceptors run inside them. */
  readonly interceptors: readonly Interceptor[];
}

/**
 * Creates the function that handles the deliveries of a subscription.
 *
 * An event that cannot be decoded or does not match the schema becomes a dead letter at once, unless another node may
 * be able to read it. In that case, the broker's retry rules apply. They also apply if the handler throws or exceeds
 * the subscription's timeout.
 *
 * @throws {TypeError} If the handler method is missing, or the subscription's timeout or interceptors are invalid.
 */
export function eventHandler(options: EventHandlerOptions): (delivery: Delivery) => Promise<DeliveryResult> {
  const { definition, codecs, host, stats, recorder } = options;
  // Copy the definition, which several services may share.
  const subscription: ServedSubscription = { ...options.subscription };
  const method = memberOf(definition, options.implementation, subscription.member);
  const eventLabel = `event on ${subscription.topic}`;
  const problem = timeoutProblem(subscription.timeout) ?? interceptorsProblem(subscription);
  if (problem !== undefined) {
    throw new TypeError(`Cannot subscribe "${definition.name}" to "${subscription.topic}": ${problem}`);
  }
  const { timeout = EVENT_TIMEOUT } = subscription;
  // The errors from validating an event against the schema. They are tracked by identity, because a call that the
  // handler makes can fail with the same status, and then a retry may help.
  const validationErrors = new WeakSet<object>();
  const { input } = subscription;
  const validateInput = async (event: unknown, schema: AnySchema): Promise<unknown> => {
    if (event === null && subscription.tombstones) return null;
    try {
      return await validateDelivered(schema, event, eventLabel);
    } catch (error) {
      if (error instanceof MuonError) validationErrors.add(error);
      throw error;
    }
  };
  const interceptors: readonly (Interceptor & InterceptorNeeds)[] = [
    ...options.interceptors,
    ...subscription.interceptors ?? [],
  ];
  const interceptedHandler: Handler = interceptOnServer(
    interceptors,
    input === undefined
      ? (invocation) => method(invocation.input, invocation.context!)
      : async (invocation) => await method(await validateInput(invocation.input, input), invocation.context!),
  );
  for (const interceptor of interceptors) interceptor.joinSubscription?.(subscription, definition.name);
  const handle: Handler = (call) =>
    subscription.beforeInterceptors === undefined
      ? interceptedHandler(call)
      : subscription.beforeInterceptors.handle(call, interceptedHandler);
  const log = host.log.with({ service: definition.name, topic: subscription.topic });
  const runningEvents = new RunningEvents({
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
  const forwardsAccount = definition.forward.some((key) => key.toLowerCase() === "authorization");
  const mayLogDebug = mayWrite(log, "debug");

  return async (delivery) => {
    const carrier = new EventCarrier(delivery, runningEvents);
    const { message: { id }, attempt } = delivery;
    const startedAt = host.clock.now();
    const metadata = metadataOf(delivery.message.header);
    const publisherTraceparent = validTraceparent(metadata.get(TRACEPARENT));
    const traceparent = publisherTraceparent ?? carrier.traceparent;
    const spanStart = { kind: "consumer", service: definition.name, endpoint: delivery.topic } as const;
    let span: OpenSpan | undefined;
    const recordOutcome = (result: EventResult, spanEnd?: SpanEnd, thrown?: unknown): number => {
      const durationMs = host.clock.now() - startedAt;
      stats.count(result, { attempt, ms: durationMs });
      if (result !== "postponed") {
        stats.recent.add(startedAt + durationMs, result === "ok" ? "ok" : "internal");
      }
      if (span !== undefined) span.end(spanEnd, thrown);
      else if (recorder !== undefined && (spanEnd !== undefined || durationMs > recorder.slow)) {
        recorder.keep({ ...spanStart, ...spanEnd, ms: durationMs }, traceparent);
      }
      return roundMs(durationMs);
    };
    const refuseEvent = async (error: unknown): Promise<DeliveryResult> => {
      const end = failureOf(error);
      const fields = { id, reason: end.detail, trace: traceOfEvent(delivery.message) };
      if (await options.othersMayRead?.()) {
        recordOutcome("error", end, error);
        log.warn("event left to another version of the service", { ...fields, attempt });
        throw error;
      }
      recordOutcome("dead_letter", end, error);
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
      return await refuseEvent(error);
    }
    const account = delivery.message.header[ACCOUNT_HEADER];
    if (account !== undefined) call.values.set(CARRIED_ACCOUNT, { account, forwards: forwardsAccount });
    if (recorder !== undefined) {
      // If the publisher sent no trace context, it has made no sampling decision, so the recorder decides.
      const isRecorded = recorder.samples(
        publisherTraceparent === undefined ? undefined : isSampled(publisherTraceparent),
      );
      if (isRecorded) joinSpan(call, span = recorder.open(spanStart, traceparent, metadata));
      if (span !== undefined) recorder.payloads?.add(span, "input", call.input);
    }
    try {
      const output = span?.within === undefined ? handle(call) : span.within(() => handle(call));
      const verdict = verdictOf(isPromise(output) ? await carrier.withTimeout(output) : output);
      const durationMs = verdict === undefined
        ? recordOutcome("ok")
        : isPostponement(verdict)
        ? recordOutcome("postponed")
        : "retry" in verdict
        ? recordOutcome("retry", { status: "aborted", detail: "The handler asked for another delivery" })
        : recordOutcome("dead_letter", { status: "aborted", detail: verdict.deadLetter });
      if (mayLogDebug && writes(log, "debug")) {
        log.debug("event handled", { id, attempt, ms: durationMs, trace: call.traceId, ...verdict });
      }
      return verdict;
    } catch (error) {
      if (typeof error === "object" && error !== null && validationErrors.has(error)) {
        return await refuseEvent(error);
      }
      const { status, detail } = failureOf(error);
      const durationMs = recordOutcome("error", { status, detail: withCauses(detail, error) }, error);
      log.warn("event handler failed", { id, attempt, ms: durationMs, trace: call.traceId, error });
      throw withCausesInMessage(error);
    } finally {
      carrier.end();
    }
  };
}

/**
 * Returns the error to throw to the broker, with the messages of its causes appended to its own message. A broker
 * stores only the message of the last error as the reason for a dead letter.
 */
function withCausesInMessage(error: unknown): unknown {
  const message = messageOf(error);
  const reason = withCauses(message, error);
  return reason === message ? error : new Error(reason, { cause: error });
}

function failureOf(error: unknown): Pick<MuonError, "status" | "detail"> {
  const { status, detail } = MuonError.from(error);
  return { status, detail };
}
