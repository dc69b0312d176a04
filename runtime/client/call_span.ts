/**
 * Records the calls of sampled traces as spans.
 *
 * @module
 */

import type { CallOptions } from "../model/call.ts";
import { declaredOf } from "../model/declared_detail.ts";
import { isDebug } from "../model/definition.ts";
import { applies, type HasEdition } from "../model/edition.ts";
import type { MuonError } from "../model/errors.ts";
import { Metadata, type MetadataInit } from "../model/metadata.ts";
import type { Decision } from "../model/selection.ts";
import {
  type OpenSpan,
  type OverGrpc,
  type SpanRecorder,
  type SpanStart,
  withinSpan,
} from "../model/span.ts";
import { isSampled, TRACEPARENT, validTraceparent } from "../model/trace.ts";
import { isHostPort } from "../system/host_port.ts";
import type { CallPlan } from "./client_core.ts";
import { transportOfAddress, withoutScheme } from "./direct_address.ts";

/** What {@link spanOf} needs to know about a call. */
export interface StartedCall extends Pick<CallPlan, "target" | "options" | "parent"> {
  /** The service that makes it. */
  readonly caller: HasEdition | undefined;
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
  readonly #call: StartedCall;
  #decision: Decision | undefined;
  #grpc: OverGrpc["grpc"];

  constructor(recorder: SpanRecorder, call: StartedCall, own: string | undefined) {
    const { target, options, parent } = this.#call = call;
    const { service, endpoint } = target;
    const begun: SpanStart = parent?.invocation === undefined
      ? { kind: "client", service, endpoint }
      : { kind: "client", service, endpoint, from: parent.invocation.service };
    const above = own ?? validTraceparent(parent?.forwarded.get(TRACEPARENT));
    const metadata = Metadata.from(options?.metadata);
    const all = parent === undefined ? metadata : parent.forwarded.with(metadata);
    // A sampler sees only what is known now. With the registry, the protocol is known later.
    const isGrpc = (options?.transport ?? transportOfAddress(options?.address)) === "grpc";
    const grpc = isGrpc ? this.#grpcNames(endpoint) : undefined;
    this.#span = recorder.open(grpc === undefined ? begun : { ...begun, grpc }, above, all);
    this.options = { ...options, metadata: withinSpan(metadata, this.#span) };
  }

  /** Gets how the node of an attempt was picked. */
  readonly explain = (decision: Decision): void => {
    this.#decision = decision;
    this.options.explain?.(decision);
  };

  /** Learns whether an attempt uses gRPC, and the endpoint's name on the wire. */
  sending(isGrpc: boolean, endpoint: string): void {
    this.#grpc = isGrpc ? this.#grpcNames(endpoint) : undefined;
  }

  #grpcNames(endpoint: string): OverGrpc["grpc"] {
    const { target, options, caller } = this.#call;
    if (!applies("grpcSpans", caller)) return undefined;
    const address = withoutScheme(options?.address ?? "");
    return { method: target.grpcMethod(endpoint), ...isHostPort(address) && { address } };
  }

  /** Ends the span, with the error of a failed call. */
  end(error?: MuonError): void {
    const decision = this.#decision;
    const grpc = this.#grpc;
    if (error === undefined && decision?.picked !== undefined && grpc === undefined) {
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
      ...(grpc === undefined ? {} : { grpc }),
    });
  }
}

/** The valid `traceparent` in a call's own metadata. */
function traceparentOf(metadata: MetadataInit): string | undefined {
  const plain = !(metadata instanceof Metadata) && !(Symbol.iterator in metadata);
  return validTraceparent(plain ? metadata[TRACEPARENT] : Metadata.from(metadata).get(TRACEPARENT));
}
