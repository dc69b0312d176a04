/**
 * Requests to servers that settings name: OpenID providers, and URLs of config files.
 *
 * @module
 */

import { isLoopback } from "../runtime/system/host_port.ts";
import { messageOf, MuonError } from "../runtime/model/errors.ts";
import { deadlineIn } from "../runtime/mesh/phases.ts";
import { fetchOf } from "../runtime/system/fetch.ts";
import type { System } from "../runtime/system/platform.ts";
import { untilAborted } from "../runtime/util/async.ts";
import { readBody } from "../runtime/util/body.ts";
import { text, withoutBom } from "../runtime/util/bytes.ts";

/** Timeout of a request, in ms. */
const TIMEOUT = 4_000;
/** Maximum size of a response, in bytes. */
const LIMIT = 1_048_576;

/** Options of {@link secureUrl}. */
export interface HttpException {
  /** The one origin beyond loopback that may have `http:`. Any text other than an origin allows nothing. @default {none} */
  readonly httpOrigin?: string | undefined;
  /** Says how to allow an `http:` URL, for the error. @default {there is no way} */
  readonly advice?: (url: URL) => string;
}

/**
 * Parses a URL whose responses must be authentic.
 *
 * @param what Where the URL comes from, for the error.
 * @throws {TypeError} Unless it is `https:`, or `http:` on loopback or at `httpOrigin`, without a user and a password.
 */
export function secureUrl(
  given: unknown,
  what: string,
  { httpOrigin = "", advice }: HttpException = {},
): URL {
  if (typeof given !== "string" || !URL.canParse(given)) throw new TypeError(`${what} must be an https URL`);
  const url = new URL(given);
  if (url.username !== "" || url.password !== "") {
    throw new TypeError(`${what} must not have a user or a password`);
  }
  if (
    url.protocol === "https:" || url.protocol === "http:" && isLoopback(url.hostname.replace(/^\[|\]$/g, ""))
  ) return url;
  const refusal = `${what} must be an https URL, or http on loopback: current value is ${nameOf(url)}`;
  if (url.protocol !== "http:") throw new TypeError(refusal);
  if (URL.canParse(httpOrigin) && new URL(httpOrigin).href === `${url.origin}/`) {
    return url;
  }
  throw new TypeError(advice === undefined ? refusal : `${refusal}; ${advice(url)}`);
}

/** Returns a URL without its query, which may contain a secret. */
export function nameOf(url: URL): string {
  return `${url.protocol}//${url.host}${url.pathname}`;
}

/**
 * Returns a function that makes a request and reads the response. It follows no redirects.
 * It throws `unavailable` if there is no response within 4 seconds, one above 1 MiB, or one with a status of 429 or 5xx.
 */
export function fetcher(
  { clock, platform }: System,
): (url: URL, init?: RequestInit) => Promise<{ readonly status: number; readonly body: string }> {
  const fetch = fetchOf(platform);
  return async (url, init) => {
    using deadline = deadlineIn(clock, TIMEOUT);
    const { signal } = deadline;
    try {
      const response = await fetch(url.href, { ...init, redirect: "manual", signal });
      const body = await untilAborted(
        readBody(response, { limit: LIMIT, what: "answer", id: "muon.os" }),
        signal,
      );
      if (response.status >= 500 || response.status === 429) throw new Error(`HTTP ${response.status}`);
      return { status: response.status, body: text(withoutBom(body)) };
    } catch (cause) {
      const why = signal.aborted
        ? `no response within ${TIMEOUT} ms`
        : messageOf(cause).replaceAll(url.href, nameOf(url));
      throw new MuonError("unavailable", `Cannot fetch ${nameOf(url)}: ${why}`, { id: "muon.os" });
    }
  };
}
