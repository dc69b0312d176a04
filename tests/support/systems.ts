/**
 * For tests that need one operating system, or imitate another.
 *
 * @module
 */

import process from "node:process";

/** The `skip` of a test that needs Linux, for example for `/proc` or for the address 127.0.0.2. */
export const NEEDS_LINUX: string | false = process.platform !== "linux" && "needs Linux";

/** The `skip` of a test that needs `sh`, signals, modes, symbolic links or Unix sockets, or deletes an open file. */
export const NEEDS_POSIX: string | false = process.platform === "win32" && "needs Linux or macOS";

/** Lets this process report another system and other variables, until the result is disposed. */
export function imitate(
  platform: NodeJS.Platform,
  variables: Readonly<Record<string, string>> = {},
): Disposable {
  const real = { platform: process.platform, env: { ...process.env } };
  Object.defineProperty(process, "platform", { value: platform, configurable: true });
  Object.assign(process.env, variables);
  return {
    [Symbol.dispose](): void {
      Object.defineProperty(process, "platform", { value: real.platform });
      for (const name of Object.keys(variables)) {
        if (name in real.env) process.env[name] = real.env[name];
        else delete process.env[name];
      }
    },
  };
}

/** Creates an error as the system reports it. */
export function systemError(code: string): Error {
  return Object.assign(new Error(`${code}: the system has refused`), { code });
}
