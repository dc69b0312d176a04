/**
 * Records the HTTP requests of a site, for the dashboard of `muon dev`. It does not read their query, headers or body,
 * any of which may contain a credential.
 *
 * @module
 */

import type { RecordedRequest } from "../base/model/span.ts";
import { traceIdOf, validTraceparent } from "../base/model/trace.ts";
import type { BareRequest, Peer } from "../base/http/host.ts";
import { hasTelemetry } from "../base/system/packages.ts";
import type { System } from "../base/system/platform.ts";
import { pathOfUrl } from "../base/http/request_path.ts";
import { redact } from "../base/log/redact.ts";
import { toHex } from "../base/util/bytes.ts";

/** The maximum length of each recorded string, in characters. */
const MAX_TEXT_LENGTH = 200;
/** The maximum length of an error's message, whose end often names the cure. */
const MAX_ERROR_LENGTH = 500;

/** The details that the site's entry point finds out while it handles a request. */
type RequestDetails = { -readonly [K in "service" | "member" | "account" | "trace"]?: RecordedRequest[K] };

/** Records the HTTP requests of a site. Only a process under `muon dev` has such a recorder. */
export class RequestRecorder {
  readonly #system: Pick<System, "clock" | "entropy">;
  readonly #onRecorded: (request: RecordedRequest) => void;
  /**
   * The details of the requests in progress, by their `Peer`, which is the only value that reaches the entry point
   * through any middleware.
   */
  readonly #detailsByPeer = new WeakMap<Peer, RequestDetails>();

  /** @param keep Is called with the record of each request when its response begins. */
  constructor(system: Pick<System, "clock" | "entropy">, keep: (request: RecordedRequest) => void) {
    this.#system = system;
    this.#onRecorded = keep;
  }

  /**
   * Records a request while `respond` handles it.
   *
   * @param how `peer` must belong to this request alone. `statusOf` returns the HTTP status of the result. If the result has an `error`, its message is recorded.
   */
  async around<T>(
    request: Pick<BareRequest, "method" | "url" | "path">,
    { peer, statusOf }: { readonly peer: Peer; readonly statusOf: (result: T) => number },
    respond: () => T | Promise<T>,
  ): Promise<T> {
    const { clock } = this.#system;
    const [startWallTime, startSteadyTime] = [clock.wall(), clock.now()];
    // Read the method and the path now, because on Deno a request cannot be read after a route has upgraded it to a
    // WebSocket.
    const httpMethod = truncate(request.method);
    const path = truncate((request.path ?? pathOfUrl(request.url)).split(/[?#]/, 1)[0]!);
    const details: RequestDetails = {};
    this.#detailsByPeer.set(peer, details);
    let status = 500;
    let errorMessage: unknown;
    try {
      const result = await respond();
      status = statusOf(result);
      errorMessage = Object(result).error?.detail;
      return result;
    } finally {
      this.#onRecorded({
        id: this.#randomHex(8),
        start: startWallTime,
        ms: clock.now() - startSteadyTime,
        verb: httpMethod,
        path,
        status,
        ...details,
        ...typeof errorMessage === "string" && { error: truncate(redact(errorMessage), MAX_ERROR_LENGTH) },
      });
    }
  }

  /**
   * Records which method a request is for. Only the first method counts, because a route of the application may call
   * several.
   */
  isFor(peer: Peer, service: string, member: string): void {
    const details = this.#detailsByPeer.get(peer);
    if (details === undefined || details.service !== undefined) return;
    Object.assign(details, { service: truncate(service), member: truncate(member) });
  }

  /**
   * Records that a request was admitted. Returns the `traceparent` that its call must use, so that the dashboard can
   * find the call and the account that its guard has verified. Returns `undefined` if the call keeps its own
   * `traceparent`.
   */
  admitted(
    peer: Peer,
    { account, traceparent }: { readonly account: string | undefined; readonly traceparent: string | null },
  ): string | undefined {
    const details = this.#detailsByPeer.get(peer);
    if (details === undefined) return undefined;
    if (account !== undefined) details.account ??= truncate(account);
    const sentTraceparent = validTraceparent(traceparent ?? undefined);
    // Do not create a `traceparent` with OpenTelemetry, because another parent would take the call out of its request's
    // trace.
    if (sentTraceparent === undefined && hasTelemetry()) return undefined;
    details.trace ??= traceIdOf(sentTraceparent) ?? this.#randomHex(16);
    return sentTraceparent === undefined ? `00-${details.trace}-${this.#randomHex(8)}-01` : undefined;
  }

  #randomHex(bytes: number): string {
    return toHex(this.#system.entropy.fill(new Uint8Array(bytes)));
  }
}

function truncate(text: string, maxLength = MAX_TEXT_LENGTH): string {
  return text.length > maxLength ? `${text.slice(0, maxLength - 1)}…` : text;
}
