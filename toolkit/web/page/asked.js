/**
 * Requests to `muon web` whose errors a page shows.
 *
 * @module
 */

import { useEffect, useState } from "./preact.js";

/** Pause between two reads, in ms. Each makes a node ask its store. */
const PAUSE = 3_000;

/**
 * Sends a request, with POST if it has a body. Never rejects.
 *
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<{ value?: unknown, error?: string }>}
 */
export async function ask(path, body) {
  try {
    const headers = { "content-type": "application/json" };
    const response = await fetch(path, body && { method: "POST", headers, body: JSON.stringify(body) });
    const value = await response.json();
    return response.ok ? { value } : { error: value.detail };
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
 * @returns {{ value?: T, error?: string, refresh: () => void }}
 */
export function useAsked(path, body) {
  const [result, setResult] = useState({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    let isOpen = true;
    (async () => {
      while (isOpen) {
        const found = document.hidden ? undefined : await ask(path, body);
        if (isOpen && found !== undefined) setResult(found);
        await new Promise((resolve) => setTimeout(resolve, PAUSE));
      }
    })();
    return () => isOpen = false;
  }, [path, JSON.stringify(body), round]);
  return { ...result, refresh: () => setRound((before) => before + 1) };
}
