/**
 * Imports npm `ws` so that it also works in a bundle of Next.js.
 *
 * @module
 */

import process from "node:process";

// @ts-types="@types/ws"
import type * as Ws from "ws";

/** Exists only in a bundle of webpack. */
declare const __webpack_require__: unknown;

/**
 * Imports `ws`.
 *
 * With webpack, Next.js replaces a missing optional package by an empty module. `ws` mistakes that module for its
 * native addon `bufferutil`, and throws at the first long message. A bundle cannot contain the addon anyway, so this
 * function turns the addon off.
 */
export function importWs(): Promise<typeof Ws> {
  if (typeof __webpack_require__ === "function") process.env.WS_NO_BUFFER_UTIL ||= "1";
  return import(/* @ts-types="@types/ws" */ "ws");
}
