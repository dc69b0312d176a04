/**
 * Makes requests to servers whose URLs come from settings: OpenID providers, and servers with config files.
 *
 * @module
 */

import { isLoopback } from "../../runtime/base/system/host_port.ts";
import { messageOf, MuonError } from "../../runtime/base/model/errors.ts";
import { deadlineIn } from "../../runtime/base/system/phases.ts";
import { fetchOf } from "../../runtime/base/http/fetch.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { readBody } from "../../runtime/base/http/body.ts";
import { documentText } from "../../runtime/base/util/bytes.ts";

/** Timeout of a request, in ms. */
const REQUEST_TIMEOUT = 4_000;
/** Maximum size of a response, in bytes. */
const MAX_RESPONSE_BYTES = 1_048_576;

/** Options of {@link secureUrl}. */
export interface SecureUrlOptions {
  /**
   * One origin that may use `http:` although it is not loopback. If the text is not exactly an origin, it allows
   * nothing. @default {none}
   */
  readonly httpOrigin?: string | undefined;
  /** Returns advice for the error message on how to allow an `http:` URL. @default {no advice} */
  readonly advice?: (url: URL) => string;
}

/**
 * Parses a URL, and checks that its transport is secure, so that its responses can be trusted.
 *
 * @param source Where the URL comes from, for the error message.
 * @throws {TypeError} Unless the URL is `https:`, or `http:` on loopback or at `httpOrigin`. Also if it has a user or a
 *   password.
 */
export function secureUrl(
  value: unknown,
  source: string,
  { httpOrigin = "", advice }: SecureUrlOptions = {},
): URL {
  if (typeof value !== "string" || !URL.canParse(value)) {
    throw new TypeError(`${source} must be an https URL`);
  }
  const url = new URL(value);
  if (url.username !== "" || url.password !== "") {
    throw new TypeError(`${source} must not have a user or a password`);
  }
  if (
    url.protocol === "https:" || url.protocol === "http:" && isLoopback(url.hostname.replace(/^\[|\]$/g, ""))
  ) return url;
  const errorMessage = `${source} must be an https URL, or http on loopback: current value is ${
    urlWithoutQuery(url)
  }`;
  if (url.protocol !== "http:") throw new TypeError(errorMessage);
  if (URL.canParse(httpOrigin) && new URL(httpOrigin).href === `${url.origin}/`) {
    return url;
  }
  throw new TypeError(advice === undefined ? errorMessage : `${errorMessage}; ${advice(url)}`);
}

/** Returns a URL without its query, which may contain a secret. */
export function urlWithoutQuery(url: URL): string {
  return `${url.protocol}//${url.host}${url.pathname}`;
}

/**
 * Returns a function that makes a request and reads the response. The function follows no redirects. It throws
 * `unavailable` if no response arrives within 4 seconds, if the response exceeds 1 MiB, or if its status is 429 or 5xx.
 */
export function fetcher(
  { clock, platform }: System,
): (url: URL, init?: RequestInit) => Promise<{ readonly status: number; readonly body: string }> {
  const fetch = fetchOf(platform);
  return async (url, init) => {
    using deadline = deadlineIn(clock, REQUEST_TIMEOUT);
    const { signal } = deadline;
    try {
      const response = await fetch(url.href, { ...init, redirect: "manual", signal });
      const body = await untilAborted(
        readBody(response, { limit: MAX_RESPONSE_BYTES, what: "answer", id: "muon.os" }),
        signal,
      );
      if (response.status >= 500 || response.status === 429) throw new Error(`HTTP ${response.status}`);
      return { status: response.status, body: documentText(body) };
    } catch (cause) {
      const reason = signal.aborted
        ? `no response within ${REQUEST_TIMEOUT} ms`
        : messageOf(cause).replaceAll(url.href, urlWithoutQuery(url));
      throw new MuonError("unavailable", `Cannot fetch ${urlWithoutQuery(url)}: ${reason}`, {
        id: "muon.os",
      });
    }
  };
}
