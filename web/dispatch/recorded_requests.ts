/**
 * Shows the requests of a door to the recorder of `muon dev`.
 *
 * @module
 */

import { TRACEPARENT } from "../../runtime/model/trace.ts";
import { destinationOf } from "../../runtime/server/shortcuts.ts";
import type { BareRequest, Peer } from "../../runtime/system/host.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import type { Arrival } from "../../runtime/rest/front_door.ts";
import { isPromise } from "../../runtime/util/async.ts";
import type { Admission } from "../access/admission.ts";
import type { Passed } from "../routing/handler.ts";

/** Returns a function that also records each request. Without a recorder, that is `respond` itself. */
export function recording<Q extends BareRequest, A extends Arrival, R>(
  recorder: RequestRecorder | undefined,
  respond: (request: Q, arrival: A) => R,
  statusOf: (result: Awaited<R>) => number,
): (request: Q, arrival: A) => R | Promise<Awaited<R>> {
  if (recorder === undefined) return respond;
  return (request, arrival) => {
    // The requests of a connection share their peer, unless the door has made one with a destination for each.
    const { address, identity } = arrival.peer;
    const peer: Peer = destinationOf(arrival.peer) ? arrival.peer : { address, identity };
    return recorder.around(
      request,
      { peer, statusOf },
      async (): Promise<Awaited<R>> => await respond(request, { ...arrival, peer }),
    );
  };
}

/** Returns an admission that tells the recorder who calls what. */
export function recordedAdmission(
  admission: Pick<Admission, "admit">,
  recorder: RequestRecorder,
): Pick<Admission, "admit"> {
  return {
    admit(request, peer, called) {
      const { record, method } = called;
      if (method.name !== "") recorder.isFor(peer, record.name, method.metadata.member ?? method.name);
      const note = (passed: Passed): Passed => {
        const caller = { account: passed.account?.name, traceparent: request.headers.get(TRACEPARENT) };
        const traceparent = recorder.admitted(peer, caller);
        return traceparent === undefined
          ? passed
          : { ...passed, added: { ...passed.added, [TRACEPARENT]: traceparent } };
      };
      const passed = admission.admit(request, peer, called);
      return isPromise(passed) ? passed.then(note) : note(passed);
    },
  };
}
