/**
 * Requests to `muon web` whose errors a page shows.
 *
 * @module
 */

import { useEffect, useState } from "./preact.js";

/** Pause between two reads, in ms. Each makes a node ask its store. */
const PAUSE = 3_000;
/** After a slow read, such as a count of many runs, the pause is so many times as long as that read. */
const REST = 10;

/**
 * Sends a request, with POST if it has a body. Never rejects.
 *
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<{ value?: unknown, error?: string, isPassing?: boolean }>} `isPassing`: whether a later try may succeed.
 */
export async function ask(path, body) {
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
 * Repeats a request while its page is visible. `refresh` repeats it at once.
 *
 * @template T
 * @param {string} path
 * @param {object} [body]
 * @param {number} [least] The shortest pause between two reads, in ms.
 * @returns {{ value?: T, error?: string, refresh: () => void }}
 */
export function useAsked(path, body, least = PAUSE) {
  const [result, setResult] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    let isOpen = true;
    (async () => {
      while (isOpen) {
        const began = performance.now();
        const found = document.hidden ? undefined : await ask(path, body);
        if (isOpen && found !== undefined) setResult(found);
        const pause = found?.error ? PAUSE : Math.max(least, REST * (performance.now() - began));
        await new Promise((resolve) => setTimeout(resolve, pause));
      }
    })();
    return () => isOpen = false;
  }, [path, JSON.stringify(body), round]);
  return { ...result, refresh: () => setRound((before) => before + 1) };
}
