/**
 * Records the calls of sampled traces as spans.
 *
 * @module
 */

import type { CallOptions } from "../model/call.ts";
import { declaredOf } from "../model/declared_detail.ts";
import { isDebug } from "../model/definition.ts";
import type { MuonError } from "../model/errors.ts";
import { Metadata, type MetadataInit } from "../model/metadata.ts";
import type { Decision } from "../model/selection.ts";
import { type OpenSpan, type SpanRecorder, type SpanStart, withinSpan } from "../model/span.ts";
import { isSampled, TRACEPARENT, validTraceparent } from "../model/trace.ts";
import type { CallParent } from "./client_core.ts";
import type { Target } from "./target.ts";

/** What {@link spanOf} needs to know about a call. */
export interface StartedCall {
  /** Endpoint that is called. */
  readonly target: Target;
  /** Options that the caller passed. */
  readonly options: CallOptions | undefined;
  /** The call whose handler makes this one. */
  readonly parent: CallParent | undefined;
}

/** Opens the span of a call. Returns `undefined` if its trace is not sampled. */
export function spanOf(recorder: SpanRecorder, call: StartedCall): CallSpan | undefined {
  const { options, parent } = call;
  const own = options?.metadata === undefined ? undefined : traceparentOf(options.metadata);
  const sampled = recorder.samples(own === undefined ? parent && parent.span !== undefined : isSampled(own));
  return sampled && !isDebug(call.target.endpoint) ? new CallSpan(recorder, call, own) : undefined;
}

/** The span of a call, with all its attempts. */
export class CallSpan {
  /** The options of the call, whose metadata carry the trace. */
  readonly options: CallOptions;
  readonly #span: OpenSpan;
  #decision: Decision | undefined;

  constructor(recorder: SpanRecorder, { target, options, parent }: StartedCall, own: string | undefined) {
    const { service, endpoint } = target;
    const begun: SpanStart = parent?.invocation === undefined
      ? { kind: "client", service, endpoint }
      : { kind: "client", service, endpoint, from: parent.invocation.service };
    const above = own ?? validTraceparent(parent?.forwarded.get(TRACEPARENT));
    const metadata = Metadata.from(options?.metadata);
    const all = parent === undefined ? metadata : parent.forwarded.with(metadata);
    this.#span = recorder.open(begun, above, all);
    this.options = { ...options, metadata: withinSpan(metadata, this.#span) };
  }

  /** Gets how the node of an attempt was picked. */
  readonly explain = (decision: Decision): void => {
    this.#decision = decision;
    this.options.explain?.(decision);
  };

  /** Ends the span, with the error of a failed call. */
  end(error?: MuonError): void {
    const decision = this.#decision;
    if (error === undefined && decision?.picked !== undefined) {
      return this.#span.end({ node: decision.picked, decision });
    }
    const { node = decision?.picked, attempts } = error?.where ?? {};
    const declared = error && declaredOf(error)?.type;
    this.#span.end({
      ...(error === undefined || declared !== undefined
        ? {}
        : { status: error.status, detail: error.detail }),
      ...(declared === undefined ? {} : { detail: declared }),
      ...(node === undefined ? {} : { node }),
      ...(attempts === undefined ? {} : { attempts }),
      ...(decision === undefined ? {} : { decision }),
    });
  }
}

/** The valid `traceparent` in a call's own metadata. */
function traceparentOf(metadata: MetadataInit): string | undefined {
  const plain = !(metadata instanceof Metadata) && !(Symbol.iterator in metadata);
  return validTraceparent(plain ? metadata[TRACEPARENT] : Metadata.from(metadata).get(TRACEPARENT));
}
