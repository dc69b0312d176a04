/**
 * Headers that a broker stores as JSON.
 *
 * @module
 */

import type { Message } from "./broker.ts";

/**
 * Reads stored headers. If another program has written something else, the message has only a content type that says so:
 * its subscriber refuses it, and the messages around it are delivered.
 */
export function storedHeader(json: string): Message["header"] {
  try {
    const header: unknown = JSON.parse(json);
    if (typeof header === "object" && header !== null) return header as Message["header"];
  } catch {
    // As for any other value.
  }
  return { "Content-Type": "application/x-unreadable-header" };
}
