/**
 * Sends all requests to the server of `muon web`, and returns failures as texts that a page can show.
 *
 * @module
 */

import { isPaused } from "./pause.js";
import { useEffect, useState } from "./preact.js";

/** The pause between two polls, in ms. Each poll makes a node query its store. */
const POLL_INTERVAL = 3_000;
/** After a slow poll, such as a count of many runs, the pause is this many times as long as the poll took. */
const SLOW_POLL_PAUSE_FACTOR = 10;
/** How long a poll may take, in ms. Without a limit, a connection that has died silently would end the polling. */
const POLL_TIMEOUT = 60_000;
/** How long the result of the previous request is still shown, in ms, so that a list does not flicker at each key. */
const OUTDATED_RESULT_TIME = 300;
export const NO_RESPONSE = "muon web does not respond";

/**
 * @template T
 * @typedef {{ value?: T, error?: string, isPassing?: boolean }} Result `isPassing` means that the error is transient, so
 *   a retry may succeed. The request may still have taken effect.
 */

/** A refusal by `muon web` itself. Any other failure comes from the network or from a proxy. */
class Refusal extends Error {
  /**
   * @param {string} detail
   * @param {number} code The HTTP status.
   */
  constructor(detail, code) {
    super(detail);
    this.code = code;
  }
}

/**
 * Sends a request, with POST if it has a body, and returns the response if it is a success.
 *
 * @param {string} path
 * @param {unknown} body
 * @param {AbortSignal} [signal]
 */
async function send(path, body, signal) {
  const headers = { "content-type": "application/json" };
  const post = body === undefined ? {} : { method: "POST", headers, body: JSON.stringify(body) };
  const response = await fetch(path, { ...post, signal });
  if (response.ok) return response;
  const { id, detail } = await response.json();
  // Show the sign-in when access has ended. A 401 with another id comes from a service.
  if (response.status === 401 && id === "muon.guard") location.reload();
  throw typeof detail === "string" ? new Refusal(detail, response.status) : new Error(NO_RESPONSE);
}

/** @param {unknown} thrown */
function failureOf(thrown) {
  return thrown instanceof Refusal
    ? { error: thrown.message, isPassing: thrown.code >= 503 }
    : { error: NO_RESPONSE, isPassing: true };
}

/**
 * Sends a request, with POST if it has a body. Never rejects.
 *
 * @param {string} path
 * @param {object} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<Result<any>>}
 */
export async function requestJson(path, body, signal) {
  try {
    return { value: await (await send(path, body, signal)).json() };
  } catch (thrown) {
    return failureOf(thrown);
  }
}

/**
 * Sends a request, with POST if it has a body, and yields the JSON value of each line of the response as it arrives. The
 * response may also be an event stream.
 *
 * @param {string} path
 * @param {unknown} body
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<any>} It throws only errors whose message a page can show, with `isPassing`.
 */
export async function* requestLines(path, body, signal) {
  try {
    const { body: stream } = await send(path, body, signal);
    const reader = /** @type {ReadableStream} */ (stream).pipeThrough(new TextDecoderStream()).getReader();
    let incompleteLine = "";
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return;
      const lines = (incompleteLine + value).split("\n");
      incompleteLine = lines.pop() ?? "";
      for (const line of lines) if (line !== "") yield JSON.parse(line.replace(/^data: /, ""));
    }
  } catch (thrown) {
    const { error, isPassing } = failureOf(thrown);
    throw Object.assign(new Error(error), { isPassing });
  }
}

/**
 * A hook that repeats a request while the browser tab is visible and the page is not paused. It returns the latest
 * result, which has neither a value nor an error while it is loading. The value outlasts a transient error.
 *
 * @param {string | undefined} path Without a path, nothing is requested.
 * @param {object} [options]
 * @param {object} [options.body]
 * @param {number} [options.interval] The shortest pause between two polls, in ms. With `Infinity`, only a request that
 *   has failed is repeated.
 * @param {unknown} [options.key] The request is repeated at once when this value changes, as by `refresh`.
 * @returns {Result<any> & { refresh: () => void }}
 */
export function useRequest(path, { body, interval = POLL_INTERVAL, key } = {}) {
  const [result, setResult] = useState(/** @type {Result<unknown> & { request?: string }} */ ({}));
  const [round, setRound] = useState(0);
  const request = JSON.stringify([path, body]);
  useEffect(() => {
    if (path === undefined) return;
    const stop = new AbortController();
    (async () => {
      for (let isFirst = true; !stop.signal.aborted; isFirst = false) {
        const startedAt = performance.now();
        const signal = AbortSignal.any([stop.signal, AbortSignal.timeout(POLL_TIMEOUT)]);
        const latest = isFirst || !document.hidden ? await requestJson(path, body, signal) : undefined;
        let pauseMs = Math.min(interval, POLL_INTERVAL);
        if (latest !== undefined && !stop.signal.aborted && (isFirst || !isPaused())) {
          setResult((before) => ({
            ...latest.isPassing && before.request === request && before,
            ...latest,
            request,
          }));
          if (latest.error === undefined) {
            if (interval === Infinity) return;
            pauseMs = Math.max(interval, SLOW_POLL_PAUSE_FACTOR * (performance.now() - startedAt));
          }
        }
        await new Promise((resolve) => setTimeout(resolve, Math.min(pauseMs, POLL_TIMEOUT)));
      }
    })();
    return () => stop.abort();
  }, [request, key, round]);
  useEffect(() => {
    const dropOutdated = () => setResult((before) => before.request === request ? before : {});
    const timer = setTimeout(dropOutdated, OUTDATED_RESULT_TIME);
    return () => clearTimeout(timer);
  }, [request]);
  return { ...result, refresh: () => setRound((before) => before + 1) };
}
