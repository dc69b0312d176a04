/**
 * Loads npm `ws` in programs without `--allow-env`.
 *
 * @module
 */

import process from "node:process";
import { loadOnce } from "../../runtime/util/async.ts";

/** Variables that `ws` reads when it is loaded. They disable its optional native packages. */
const VARIABLES = ["WS_NO_BUFFER_UTIL", "WS_NO_UTF_8_VALIDATE"];

const loadWs = loadOnce(load);

/**
 * Loads `ws` if there is no permission to read its variables. They count as set then. Otherwise a later import would
 * fail. With the permission, this does nothing.
 */
export function prepareWs(): Promise<unknown> {
  return loadWs();
}

async function load(): Promise<void> {
  const denied = VARIABLES.filter((variable) =>
    Deno.permissions.querySync({ name: "env", variable }).state !== "granted"
  );
  if (denied.length === 0) return;
  const { env } = process;
  // All other variables are still read from `env`. Listing them needs a permission that is missing here anyway.
  process.env = Object.create(
    env,
    Object.fromEntries(denied.map((variable) => [variable, { value: "1" }])),
  );
  try {
    await import("ws");
  } finally {
    process.env = env;
  }
}
