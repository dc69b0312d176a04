/**
 * Records the HTTP requests of a site, for the dashboard of `muon dev`. It reads neither their query, nor their headers, nor
 * their body, any of which may have a credential.
 *
 * @module
 */

import type { RecordedRequest } from "../model/span.ts";
import { traceIdOf, validTraceparent } from "../model/trace.ts";
import type { BareRequest, Peer } from "../system/host.ts";
import { hasTelemetry } from "../system/packages.ts";
import type { System } from "../system/platform.ts";
import { pathOfUrl } from "../system/request_path.ts";
import { toHex } from "../util/bytes.ts";

/** Most characters of each text. */
const LONGEST = 200;

/** What the door finds out while it handles a request. */
type Findings = { -readonly [K in "service" | "member" | "account" | "trace"]?: RecordedRequest[K] };

/** Records requests. Only a process under `muon dev` has one. */
export class RequestRecorder {
  readonly #system: Pick<System, "clock" | "entropy">;
  readonly #keep: (request: RecordedRequest) => void;
  /** By the peer of a request, which is the one value that reaches the door through any middleware. */
  readonly #open = new WeakMap<Peer, Findings>();

  /** @param keep Gets each request when its response begins. */
  constructor(system: Pick<System, "clock" | "entropy">, keep: (request: RecordedRequest) => void) {
    this.#system = system;
    this.#keep = keep;
  }

  /**
   * Records a request while `respond` handles it.
   *
   * @param how `peer` must belong to this request alone. `statusOf` returns the HTTP status of the result.
   */
  async around<T>(
    request: Pick<BareRequest, "method" | "url" | "path">,
    { peer, statusOf }: { readonly peer: Peer; readonly statusOf: (result: T) => number },
    respond: () => T | Promise<T>,
  ): Promise<T> {
    const { clock } = this.#system;
    const [start, began] = [clock.wall(), clock.now()];
    // Read now: Deno forgets a request that a route has upgraded.
    const verb = cut(request.method);
    const path = cut((request.path ?? pathOfUrl(request.url)).split(/[?#]/, 1)[0]!);
    const findings: Findings = {};
    this.#open.set(peer, findings);
    let status = 500;
    try {
      const result = await respond();
      status = statusOf(result);
      return result;
    } finally {
      this.#keep({ id: this.#hex(8), start, ms: clock.now() - began, verb, path, status, ...findings });
    }
  }

  /** Notes the method that a request is for. Only the first counts: a route of the application may call several. */
  isFor(peer: Peer, service: string, member: string): void {
    const findings = this.#open.get(peer);
    if (findings === undefined || findings.service !== undefined) return;
    Object.assign(findings, { service: cut(service), member: cut(member) });
  }

  /**
   * Notes that the door has admitted a request. Returns the `traceparent` that its call needs, so that the page finds the
   * call and the account that its guard has seen; `undefined` if the call keeps its own.
   */
  admitted(
    peer: Peer,
    { account, traceparent }: { readonly account: string | undefined; readonly traceparent: string | null },
  ): string | undefined {
    const findings = this.#open.get(peer);
    if (findings === undefined) return undefined;
    if (account !== undefined) findings.account ??= cut(account);
    const given = validTraceparent(traceparent ?? undefined);
    // With OpenTelemetry, another parent would take the call out of its request's trace.
    if (given === undefined && hasTelemetry()) return undefined;
    findings.trace ??= traceIdOf(given) ?? this.#hex(16);
    return given === undefined ? `00-${findings.trace}-${this.#hex(8)}-01` : undefined;
  }

  #hex(bytes: number): string {
    return toHex(this.#system.entropy.fill(new Uint8Array(bytes)));
  }
}

function cut(text: string): string {
  return text.length > LONGEST ? `${text.slice(0, LONGEST - 1)}…` : text;
}
