/**
 * The cause of a start: the event, the step or the idempotency key that has led to it. A start that is repeated has the same
 * cause.
 *
 * @module
 */

import type { CallOptions } from "../../runtime/model/call.ts";
import type { Caller, Context } from "../../runtime/model/context.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import { Metadata } from "../../runtime/model/metadata.ts";

/** The key under which the context of a step has the key of that step. */
export const CAUSE: unique symbol = Symbol.for("muon.workflow.cause");

/** The context of a step. */
export interface HasCause {
  /** The key of the step. */
  readonly [CAUSE]?: string | undefined;
}

/** The metadata with the cause that a context has. It wins over the idempotency key that a client adds by itself. */
const CONTEXT_CAUSE = "muon-cause";

/** Adds the cause that a caller has to the options of a start, unless they have an idempotency key. */
export function withCause(
  caller: Caller & HasCause & Partial<Pick<Context, "uniqueEventId" | "metadata">>,
  options: CallOptions | undefined,
): CallOptions | undefined {
  const cause = caller[CAUSE] ?? caller.uniqueEventId ?? caller.metadata?.get?.(IDEMPOTENCY_KEY);
  if (cause === undefined || options?.idempotencyKey !== undefined) return options;
  const metadata = Metadata.from(options?.metadata);
  return metadata.has(IDEMPOTENCY_KEY)
    ? options
    : { ...options, metadata: metadata.with({ [CONTEXT_CAUSE]: cause }) };
}

/** Returns the cause that a call of `start` has. The quotes of the header `Idempotency-Key` are optional. */
export function causeIn(metadata: Metadata): string | undefined {
  return (metadata.get(CONTEXT_CAUSE) ?? metadata.get(IDEMPOTENCY_KEY))?.replace(/^"(.*)"$/, "$1") ||
    undefined;
}
