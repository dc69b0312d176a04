/**
 * Imports npm `ws` so that it also works in a bundle of Next.js, and on Bun before 1.4.4.
 *
 * @module
 */

import process from "node:process";

// @ts-types="@types/ws"
import type * as Ws from "ws";
import { isBunBefore } from "../machine/old_bun.ts";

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
  if (isBunBefore("1.4.4")) return importInstalledWs();
  if (typeof __webpack_require__ === "function") process.env.WS_NO_BUFFER_UTIL ||= "1";
  return import(/* @ts-types="@types/ws" */ "ws");
}

/**
 * Imports the installed `ws` package on Bun. Bun replaces `ws` by a built-in module, which before 1.4.4 cannot upgrade
 * a `node:net` socket. A query string after the name makes Bun load the installed package instead. The specifier is
 * computed, because no bundler could resolve it.
 */
async function importInstalledWs(): Promise<typeof Ws> {
  const { bun } = process.versions;
  const specifier = `ws?bun=${bun}`;
  try {
    return await import(/* webpackIgnore: true */ /* @vite-ignore */ specifier);
  } catch (cause) {
    throw new Error(
      `Bun ${bun} needs the package ws for WebSockets on this port, and cannot put it into a bundle or a binary. ` +
        "Build and run the program with Bun 1.4.4 or later",
      { cause },
    );
  }
}
