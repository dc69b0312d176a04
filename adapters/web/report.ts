/**
 * Reports errors inside a host.
 *
 * @module
 */

import type { HostOptions, Protocol, RequestHead } from "../../runtime/base/http/host.ts";
import { failed, forbiddenMethod, type Refusal } from "../../runtime/base/http/protocol_router.ts";

/** Reports errors that no client receives. */
export type Report = NonNullable<HostOptions["report"]>;

/** Returns the reporter from the host's options, or one that writes to stderr. */
export function reporter({ report }: HostOptions): Report {
  return report ?? ((message, error) => console.error(`muon: ${message}:`, error));
}

/** Reports that a protocol threw, and returns the response to the client. */
export function broken(
  error: unknown,
  { report, protocol, request }: {
    readonly report: Report;
    readonly protocol: Protocol;
    readonly request: RequestHead;
  },
): Refusal {
  const forbidden = forbiddenMethod(request);
  if (forbidden !== undefined) return forbidden;
  report(`protocol "${protocol.name}" failed at ${request.method} ${request.path.split("?", 1)[0]}`, error);
  return failed(request, protocol);
}
