/**
 * Runs the `callInterceptors` of a process for an event, whether it is published directly or stored with a write.
 *
 * @module
 */

import { Values } from "../../base/model/context.ts";
import type { Handler, Interceptor, Invocation } from "../../base/model/interceptor.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { interceptPassed } from "../../base/model/passed_value.ts";
import type { Parent } from "../../server/server_call.ts";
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
