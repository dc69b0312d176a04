/**
 * Runs the `callInterceptors` of a process for an event, whether it is published directly or stored with a write.
 *
 * @module
 */

import type { Receipt } from "../../base/model/call.ts";
import { Values } from "../../base/model/context.ts";
import type { Handler, Interceptor, Invocation } from "../../base/model/interceptor.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { interceptPassed } from "../../base/model/passed_value.ts";
import type { Parent } from "../../server/server_call.ts";
import { captureContext } from "../../base/system/async_context.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Platform } from "../../base/system/platform.ts";
import { isPromise } from "../../base/util/async.ts";
import type { PreparedEvent } from "./prepared_event.ts";

/** `undefined` on older releases of workerd, which refuse an `AbortController` in global scope. */
const NEVER: AbortSignal | undefined = /* @__PURE__ */ sharedSignal();

function sharedSignal(): AbortSignal | undefined {
  try {
    return new AbortController().signal;
  } catch {
    return undefined;
  }
}

/** What the interceptors learn of an event's origin. */
export interface EventOrigin {
  /** The metadata that the event has before the interceptors. */
  readonly metadata: Metadata;
  /** The call whose handler publishes the event. */
  readonly parent: Parent | undefined;
  /** Cancels the publication. */
  readonly signal: AbortSignal | undefined;
  /** Returns a resource. */
  readonly use: Invocation["use"];
}

/** Creates the invocation that the interceptors get for an event. {@link interceptEvent} gives it its `input`. */
export function eventInvocation(
  topic: string,
  { metadata, parent, signal, use }: EventOrigin,
): Invocation {
  return {
    side: "client",
    kind: "event",
    service: "",
    endpoint: topic,
    input: undefined,
    metadata,
    values: new Values(),
    signal: signal ?? NEVER ?? new AbortController().signal,
    deadline: parent?.deadline,
    parent: parent?.invocation,
    attempt: 0,
    node: undefined,
    context: undefined,
    use,
  };
}

/** Wraps interceptors around a publication, and connects the `input` of its invocation to the prepared event. */
export function interceptEvent(
  interceptors: readonly Interceptor[],
  send: Handler,
  { invocation, prepared }: { readonly invocation: Invocation; readonly prepared: PreparedEvent },
): Handler {
  Object.defineProperty(invocation, "input", {
    get: () => prepared.lend(),
    set: (event) => prepared.replace(event),
  });
  return interceptPassed(interceptors, send, {
    passedOf(given) {
      // An interceptor may pass a copy of the invocation on.
      if (given !== invocation) prepared.replace(given.input);
      return prepared;
    },
  });
}

/** The topic and the metadata with which the last interceptor has passed an event on. */
export type InterceptedEvent = Pick<Invocation, "endpoint" | "metadata">;

/** Options of {@link interceptStoredEvent}. */
export interface StoredEventInterception {
  /** The interceptors, outermost first. */
  readonly interceptors: readonly Interceptor[];
  /** The event's value, which an interceptor may change. */
  readonly prepared: PreparedEvent;
  /** What `next` gives the interceptors. */
  readonly receipt: Receipt;
  /** Keeps a value that an interceptor enters in an `AsyncLocalStorage` from the code after the write. */
  readonly platform: Platform;
  /** Logs an interceptor that fails after it has passed the event on. */
  readonly log: Logger;
}

/**
 * Runs the interceptors for an event that is stored with a write, until they have passed it on. Returns `undefined` if
 * they end without that, and so drop the event. Returns a promise only if an interceptor waits before either.
 */
export function interceptStoredEvent(
  invocation: Invocation,
  { interceptors, prepared, receipt, platform, log }: StoredEventInterception,
): InterceptedEvent | undefined | Promise<InterceptedEvent | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<InterceptedEvent | undefined>();
  let intercepted: InterceptedEvent | undefined;
  const store: Handler = ({ endpoint, metadata }) => {
    prepared.keep();
    resolve(intercepted ??= { endpoint, metadata });
    return Promise.resolve(receipt);
  };
  const result = captureContext(platform)(
    interceptEvent(interceptors, store, { invocation, prepared }),
    invocation,
  );
  if (!isPromise(result)) return intercepted;
  result.then(() => resolve(undefined), (error) => {
    if (intercepted === undefined) return reject(error);
    log.error("an interceptor has failed after it passed on the event of a write", {
      topic: invocation.endpoint,
      error,
    });
  });
  return intercepted ?? promise;
}
