/**
 * Reports the requests of an entry point to the request recorder of `muon dev`.
 *
 * @module
 */

import { TRACEPARENT } from "../../runtime/base/model/trace.ts";
import type { BareRequest, Peer } from "../../runtime/base/http/host.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import type { Arrival } from "../../runtime/service/web.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import type { Passed } from "../routing/handler.ts";
import type { DispatcherOptions } from "./settings.ts";

/** Wraps `respond` so that each request is recorded. Without a recorder, returns `respond` itself. */
export function withRequestRecording<Q extends BareRequest, A extends Arrival, R>(
  recorder: RequestRecorder | undefined,
  respond: (request: Q, context: A) => R,
  statusOf: (result: Awaited<R>) => number,
): (request: Q, context: A) => R | Promise<Awaited<R>> {
  if (recorder === undefined) return respond;
  return (request, context) => {
    // Give each request its own peer object, by which the recorder identifies it. The requests of a connection may
    // share one peer.
    const { address, identity } = context.peer;
    const peer: Peer = { address, identity };
    return recorder.around(
      request,
      { peer, statusOf },
      async (): Promise<Awaited<R>> => await respond(request, { ...context, peer }),
    );
  };
}

/** Wraps an admission so that it reports the caller and the called method to the recorder. */
export function recordedAdmission(
  admission: DispatcherOptions["admission"],
  recorder: RequestRecorder,
): DispatcherOptions["admission"] {
  return {
    checksCallers: admission.checksCallers,
    admit(request, peer, called) {
      const { record, method } = called;
      if (method.name !== "") recorder.isFor(peer, record.name, method.metadata.member ?? method.name);
      const recordCaller = (admissionResult: Passed): Passed => {
        const caller = {
          account: admissionResult.account?.name,
          traceparent: request.headers.get(TRACEPARENT),
        };
        const traceparent = recorder.admitted(peer, caller);
        return traceparent === undefined
          ? admissionResult
          : { ...admissionResult, added: { ...admissionResult.added, [TRACEPARENT]: traceparent } };
      };
      const admissionResult = admission.admit(request, peer, called);
      return isPromise(admissionResult) ? admissionResult.then(recordCaller) : recordCaller(admissionResult);
    },
  };
}
