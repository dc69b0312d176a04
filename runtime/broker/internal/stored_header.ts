/**
 * Headers that a broker stores as JSON.
 *
 * @module
 */

import type { Message } from "../broker.ts";

/**
 * Parses stored headers. If another program has stored something other than a JSON object, the result has only a
 * content type that marks the headers as unreadable. The subscriber then refuses this message, and other messages are
 * still delivered.
 */
export function parseStoredHeader(json: string): Message["header"] {
  try {
    const headers: unknown = JSON.parse(json);
    if (typeof headers === "object" && headers !== null) return headers as Message["header"];
  } catch {
    // Treat invalid JSON like any other value that is not an object.
  }
  return { "Content-Type": "application/x-unreadable-header" };
}
