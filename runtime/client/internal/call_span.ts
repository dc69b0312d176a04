/**
 * Records the calls of sampled traces as spans.
 *
 * @module
 */

import type { CallOptions } from "../../base/model/call.ts";
import { declaredOf } from "../../base/model/declared_detail.ts";
import { isDebug } from "../../base/model/definition.ts";
import type { MuonError } from "../../base/model/errors.ts";
import { Metadata, type MetadataInit } from "../../base/model/metadata.ts";
import type { Decision } from "../../base/model/selection.ts";
import {
  type OpenSpan,
  type OverGrpc,
  type SpanRecorder,
  type SpanStart,
  withinSpan,
} from "../../base/model/span.ts";
import { isSampled, TRACEPARENT, validTraceparent } from "../../base/model/trace.ts";
import { isHostPort } from "../../base/system/host_port.ts";
import type { CallPlan } from "./client_core.ts";
import { transportOfAddress, withoutScheme } from "./direct_address.ts";

/** What {@link spanOf} needs to know about a call. */
export type StartedCall = Pick<CallPlan, "target" | "options" | "parent">;

/** Opens the span of a call. Returns `undefined` if its trace is not sampled. */
export function spanOf(recorder: SpanRecorder, call: StartedCall): CallSpan | undefined {
  const { options, parent } = call;
  const ownTraceparent = options?.metadata === undefined ? undefined : traceparentOf(options.metadata);
  const shouldRecord = recorder.samples(
    ownTraceparent === undefined ? parent && parent.span !== undefined : isSampled(ownTraceparent),
  );
  return shouldRecord && !isDebug(call.target.endpoint)
    ? new CallSpan(recorder, call, ownTraceparent)
    : undefined;
}

/** The span of a call, with all its attempts. */
export class CallSpan {
  /** The options of the call, whose metadata carry the trace. */
  readonly options: CallOptions;
  readonly #span: OpenSpan;
  readonly #call: StartedCall;
  #selectorDecision: Decision | undefined;
  #grpcTarget: OverGrpc["grpc"];

  constructor(recorder: SpanRecorder, call: StartedCall, ownTraceparent: string | undefined) {
    const { target, options, parent } = this.#call = call;
    const { service, endpoint } = target;
    const spanStart: SpanStart = parent?.invocation === undefined
      ? { kind: "client", service, endpoint }
      : { kind: "client", service, endpoint, from: parent.invocation.service };
    const parentTraceparent = ownTraceparent ?? validTraceparent(parent?.forwarded.get(TRACEPARENT));
    const metadata = Metadata.from(options?.metadata);
    const mergedMetadata = parent === undefined ? metadata : parent.forwarded.with(metadata);
    // A sampler sees only the attributes that are known when the span opens. For a call through the registry, the
    // protocol is not known until later.
    const isGrpc = (options?.transport ?? transportOfAddress(options?.address)) === "grpc";
    const grpc = isGrpc ? this.#grpcNames(endpoint) : undefined;
    this.#span = recorder.open(
      grpc === undefined ? spanStart : { ...spanStart, grpc },
      parentTraceparent,
      mergedMetadata,
    );
    this.options = { ...options, metadata: withinSpan(metadata, this.#span) };
  }

  /** Receives the selector's explanation of how it picked the node of an attempt. */
  readonly explain = (decision: Decision): void => {
    this.#selectorDecision = decision;
    this.options.explain?.(decision);
  };

  /** Records whether an attempt uses gRPC, and the endpoint's name on the wire. */
  sending(isGrpc: boolean, endpoint: string): void {
    this.#grpcTarget = isGrpc ? this.#grpcNames(endpoint) : undefined;
  }

  #grpcNames(endpoint: string): OverGrpc["grpc"] {
    const { target, options } = this.#call;
    const address = withoutScheme(options?.address ?? "");
    return { method: target.grpcMethod(endpoint), ...isHostPort(address) && { address } };
  }

  /** Ends the span, with the error of a failed call. */
  end(error?: MuonError): void {
    const decision = this.#selectorDecision;
    const grpc = this.#grpcTarget;
    if (error === undefined && decision?.picked !== undefined && grpc === undefined) {
      return this.#span.end({ node: decision.picked, decision });
    }
    const { node = decision?.picked, attempts } = error?.where ?? {};
    const declaredErrorType = error && declaredOf(error)?.type;
    this.#span.end({
      ...(error === undefined || declaredErrorType !== undefined
        ? {}
        : { status: error.status, detail: error.detail }),
      ...(declaredErrorType === undefined ? {} : { detail: declaredErrorType }),
      ...(node === undefined ? {} : { node }),
      ...(attempts === undefined ? {} : { attempts }),
      ...(decision === undefined ? {} : { decision }),
      ...(grpc === undefined ? {} : { grpc }),
    });
  }
}

/** Returns the `traceparent` in a call's own metadata, or `undefined` if it is missing or invalid. */
function traceparentOf(metadata: MetadataInit): string | undefined {
  const isPlainObject = !(metadata instanceof Metadata) && !(Symbol.iterator in metadata);
  return validTraceparent(isPlainObject ? metadata[TRACEPARENT] : Metadata.from(metadata).get(TRACEPARENT));
}
