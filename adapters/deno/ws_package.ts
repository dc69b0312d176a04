/**
 * Loads npm `ws` in programs without `--allow-env`.
 *
 * @module
 */

import process from "node:process";
import { loadOnce } from "../../runtime/base/util/async.ts";

/** Variables that `ws` reads when it is loaded. They disable its optional native packages. */
const WS_ENV_VARIABLES = ["WS_NO_BUFFER_UTIL", "WS_NO_UTF_8_VALIDATE"];

/**
 * Loads `ws` in advance if the program may not read the environment variables of `ws`, and pretends that they are set.
 * Otherwise a later import of `ws` would fail. With the permission, this does nothing.
 */
export const prepareWs: () => Promise<unknown> = loadOnce(loadWsPackage);

async function loadWsPackage(): Promise<void> {
  const deniedVariables = WS_ENV_VARIABLES.filter((variable) =>
    Deno.permissions.querySync({ name: "env", variable }).state !== "granted"
  );
  if (deniedVariables.length === 0) return;
  const { env } = process;
  // All other variables are inherited from the real `env`. Inherited variables cannot be listed, but listing needs a
  // permission that is missing here anyway.
  process.env = Object.create(
    env,
    Object.fromEntries(deniedVariables.map((variable) => [variable, { value: "1" }])),
  );
  try {
    await import("ws");
  } finally {
    process.env = env;
  }
}
