/**
 * Sends requests to a Cloudflare Worker that has `withAdmin`.
 *
 * @module
 */

import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import { UsageError } from "../../../runtime/config/values.ts";
import { MuonError, type Status } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { adminProofFor } from "../admin/proof.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import { fetchOf, whyFetchFailed } from "../../../runtime/base/http/fetch.ts";
import { isLoopback } from "../../../runtime/base/system/host_port.ts";
import type { PeerTlsOptions, System } from "../../../runtime/base/system/platform.ts";
import { ADMIN_PATH, ADMIN_PROOF, ADMIN_RESPONSE, adminKey, MAX_ADMIN_REQUEST } from "../admin/protocol.ts";
import { unrepeatable } from "../../../runtime/transport/http_calls.ts";
import { readBody, type Reading } from "../../../runtime/base/http/body.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";

/**
 * The timeout of a request, in ms. It is long because a watch waits for 20 s, and a Durable Object may compute for 30
 * s.
 */
const REQUEST_TIMEOUT = 60_000;
/** The backoff between retries of a request, and (`time`) for how long after the first failure a retry may start, in ms. */
const RETRY_POLICY = { first: 100, longest: 1_000, time: 4_000 } as const;
/** The options for reading a response. The limit is 128 MiB, because no Worker has the memory for a larger response. */
const RESPONSE_READ_OPTIONS: Reading = { limit: 128 * 2 ** 20, what: "answer", id: "muon.cloudflare" };

const OWN_HOST_ADVICE =
  "If the Worker is behind a path or a login, give it a host without either, such as its workers.dev";

/** Options of {@link WorkerConnection}. */
export interface WorkerConnectionOptions {
  /** The value of `MUON_ADMIN_SECRET`. */
  readonly secret: string | undefined;
  /** Clock and `fetch`. */
  readonly system: System;
  /** Certificates of this process. */
  readonly tls: PeerTlsOptions | undefined;
}

/** A client that sends admin requests to one Worker. */
export class WorkerConnection {
  /** The Worker's URL, which has only a scheme, a host and a port. */
  readonly url: URL;
  readonly #key: EdgeKey;
  readonly #system: System;
  readonly #fetch: typeof fetch;
  readonly #marshal: Marshal = cbor().bind();

  /** @throws {UsageError} If the URL or the secret cannot be used. */
  constructor(url: string, { secret, system, tls }: WorkerConnectionOptions) {
    this.url = parseUrl(url);
    const key = adminKey(secret, system.clock);
    if (key === undefined) {
      throw new UsageError(
        "Set the variable MUON_ADMIN_SECRET to the Worker's secret, of at least 16 characters",
      );
    }
    this.#key = key;
    this.#system = system;
    this.#fetch = fetchOf(system.platform, tls);
  }

  /** Returns the header that proves knowledge of the admin secret, for one request and a few minutes. */
  async headers(
    { url, method = "GET", body }: RequestInit & { readonly url: string },
  ): Promise<Record<string, string>> {
    return { [ADMIN_PROOF]: await adminProofFor(this.#key, { method, url }, body) };
  }

  /**
   * Sends the request for one operation, without retries.
   *
   * @throws {MuonError} The error of the operation, or `unavailable` if the Worker does not respond.
   */
  async request<T>(path: string, input?: unknown, signal?: AbortSignal): Promise<T> {
    const body = this.#marshal.encode(input ?? null).slice();
    if (body.length > MAX_ADMIN_REQUEST) {
      throw this.#error("resource_exhausted", `takes at most ${MAX_ADMIN_REQUEST} bytes in one request`);
    }
    const timeout = new AbortController();
    const timer = this.#system.clock.after(
      REQUEST_TIMEOUT,
      () => timeout.abort(new Error(`${REQUEST_TIMEOUT} ms have passed`)),
    );
    try {
      const url = this.url.origin + ADMIN_PATH + path;
      const response = await this.#fetch(url, {
        method: "POST",
        headers: await this.headers({ url, method: "POST", body }),
        body: this.#system.platform.runtime === "deno" ? unrepeatable(body) : body,
        redirect: "manual",
        signal: signal === undefined ? timeout.signal : AbortSignal.any([signal, timeout.signal]),
      });
      return await this.#outputOf(response) as T;
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof MuonError) throw error;
      throw this.#error("unavailable", `does not respond: ${whyFetchFailed(error)}`);
    } finally {
      timer.cancel();
    }
  }

  /** Calls `send`, and retries for a few seconds while it fails with `unavailable`. Its requests must be safe to repeat. */
  async repeating<T>(send: (isRepeat: boolean) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const { clock } = this.#system;
    let retryUntil: number | undefined;
    for (let attempt = 1;; attempt++) {
      try {
        return await send(attempt > 1);
      } catch (error) {
        retryUntil ??= clock.now() + RETRY_POLICY.time;
        if (!(error instanceof MuonError && error.status === "unavailable") || clock.now() >= retryUntil) {
          throw error;
        }
      }
      await sleep(clock, backoff(RETRY_POLICY, attempt), { signal });
    }
  }

  async #outputOf(response: Response): Promise<unknown> {
    const httpStatus = response.status;
    if (!response.headers.has(ADMIN_RESPONSE)) {
      await response.body?.cancel();
      throw httpStatus >= 500 || httpStatus === 429
        ? this.#error("unavailable", `responds with HTTP ${httpStatus}: see its log`)
        : this.#error(
          "failed_precondition",
          `responds with HTTP ${httpStatus}: check the URL, and that it exports withAdmin(app). ${OWN_HOST_ADVICE}`,
        );
    }
    const body = await readBody(response, RESPONSE_READ_OPTIONS);
    if (httpStatus === 403) {
      throw this.#error(
        "permission_denied",
        `refuses. ${JSON.parse(text(body)).message}`,
      );
    }
    if (httpStatus === 200) return this.#marshal.decode(body);
    const { status, detail, id, details } = this.#marshal.decode(body) as MuonError;
    throw ownError(status, detail, { id, ...details && { details } });
  }

  #error(status: Status, problem: string): MuonError {
    return new MuonError(status, `The Worker at ${this.url.origin} ${problem}`, { id: "muon.cloudflare" });
  }
}

/** Parses and validates the URL of a Worker. The error does not show the value, because it may contain a password. */
function parseUrl(urlText: string): URL {
  const url = URL.canParse(urlText) ? new URL(urlText) : undefined;
  const isLocal = url?.protocol === "http:" && isLoopback(url.hostname.replaceAll(/[[\]]/g, ""));
  if ((isLocal || url?.protocol === "https:") && url.href === `${url.origin}/`) return url;
  throw new UsageError(
    `The URL of a Worker must be like https://shop.example.com, or http://localhost:8787 on this machine. ${OWN_HOST_ADVICE}`,
  );
}
