/**
 * The environment variables that tell a process that `muon dev` or `muon check` has started it.
 *
 * @module
 */

/**
 * The environment variable that `muon dev` sets for its processes. Under `muon dev`, a page may be built after the
 * process has started.
 */
export const UNDER_DEV = "MUON_UNDER_DEV";

/** The environment variable that `muon dev` sets for itself and its processes if the services have a debugger. */
export const UNDER_DEBUGGER = "MUON_UNDER_DEBUGGER";

/** Returns the time in ms that replaces default deadlines under a debugger, a day, and otherwise `undefined`. */
export function debuggerTimeoutOf(variables: { env(name: string): string | undefined }): number | undefined {
  return variables.env(UNDER_DEBUGGER) ? 86_400_000 : undefined;
}

/**
 * The environment variable that `muon dev` sets for its gateway process. The gateway then prints its status updates as
 * lines, which `muon dev` reads.
 */
export const API_HANDOVER_VARIABLE = "MUON_API_HANDOVER";

/**
 * The environment variable with which `muon check` asks a program for the problems of its start, beside `--describe`.
 * Its value is a `CheckRequest` as JSON. A program that has problems prints `{ "problems": [TEXT] }`.
 */
export const CHECK_REQUEST = "MUON_CHECK_REQUEST";
