/**
 * Sends requests to the server of `muon web`, and returns failures as values that a page can show.
 *
 * @module
 */

import { useEffect, useState } from "./preact.js";

/** The pause between two polls, in ms. Each poll makes a node query its store. */
const POLL_INTERVAL = 3_000;
/** After a slow poll, such as a count of many runs, the pause is this many times as long as the poll took. */
const SLOW_POLL_PAUSE_FACTOR = 10;

/**
 * Sends a request, with POST if it has a body. Never rejects.
 *
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<{ value?: unknown, error?: string, isPassing?: boolean }>} `isPassing` means that the error is
 *   transient, so a retry may succeed.
 */
export async function requestJson(path, body) {
  try {
    const headers = { "content-type": "application/json" };
    const response = await fetch(path, body && { method: "POST", headers, body: JSON.stringify(body) });
    const value = await response.json();
    return response.ok ? { value } : { error: value.detail, isPassing: response.status >= 503 };
  } catch {
    return { error: "muon web does not respond" };
  }
}

/**
 * A hook that repeats a request while the browser tab is visible, and returns the latest result. `refresh` repeats the
 * request at once.
 *
 * @template T
 * @param {string} path
 * @param {object} [body]
 * @param {number} [minPause] The shortest pause between two polls, in ms.
 * @returns {{ value?: T, error?: string, refresh: () => void }}
 */
export function usePolledRequest(path, body, minPause = POLL_INTERVAL) {
  const [result, setResult] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    let isActive = true;
    (async () => {
      while (isActive) {
        const startedAt = performance.now();
        const response = document.hidden ? undefined : await requestJson(path, body);
        if (isActive && response !== undefined) setResult(response);
        const pauseMs = response?.error
          ? POLL_INTERVAL
          : Math.max(minPause, SLOW_POLL_PAUSE_FACTOR * (performance.now() - startedAt));
        await new Promise((resolve) => setTimeout(resolve, pauseMs));
      }
    })();
    return () => isActive = false;
  }, [path, JSON.stringify(body), round]);
  return { ...result, refresh: () => setRound((before) => before + 1) };
}
