/**
 * Makes the stack of a failed call lead to the code that made the call. muon creates the error when a message arrives
 * or a timer fires. At that time, the stack contains only muon's own code.
 *
 * @module
 */

import { isOfCall, MuonError, type Where } from "../../base/model/errors.ts";
import type { Platform } from "../../base/system/platform.ts";

/** A location in the code, described by its stack trace. */
export interface Site {
  /** The stack, in the runtime's own format. */
  readonly stack?: string | undefined;
}

/** V8's non-standard `Error.captureStackTrace`. Other engines may lack it. */
const { captureStackTrace } = Error as {
  readonly captureStackTrace?: (target: object, job?: unknown) => void;
};

/**
 * Converts an error into the one that the caller gets.
 *
 * @param thrown The error.
 * @param call `where`: the endpoint and node that were called. `callers`: how the platform can find the calling code.
 *   `site`: the location of the calling code, if it is known.
 */
export function errorForCaller(
  thrown: unknown,
  { where, callers, site }: {
    readonly where: Where;
    readonly callers: Platform["callers"];
    readonly site: Site | undefined;
  },
): MuonError {
  const error = MuonError.from(thrown, { id: "muon.client", where });
  if (callers !== undefined) dropOwnFrames(error, thrown);
  if (site !== undefined) addFrames(error, site);
  return error;
}

/**
 * Removes the stack frames of an error that muon created. Errors from user code, such as an interceptor, keep their
 * frames. So do the errors of other calls that user code made in the meantime.
 *
 * @param error The error to change.
 * @param thrown The original error, of which `error` is a copy.
 */
function dropOwnFrames(error: MuonError, thrown: unknown): void {
  if (isOfCall(thrown) || !(error.answered || error.id.startsWith("muon."))) return;
  error.stack = stackHeaderOf(error);
}

/**
 * Adds the stack frames of the code that awaits a promise to an error. Call this from a reaction job (a `then`
 * callback) of that promise, or of a promise that it follows, before anything else waits for it. At that point V8 knows
 * the awaiting code, and successful calls cost nothing.
 *
 * @param error The error to change.
 * @param job The callback that runs as the job. It is left out of the stack.
 */
export function addAwaiting(error: MuonError, job: unknown): void {
  // If the error has no frames, V8 can capture them itself. It then formats the stack only when it is read, and shows
  // the line of code if the error is not caught.
  if (error.stack === stackHeaderOf(error)) return captureStackTrace?.(error, job);
  addFrames(error, siteOf(job));
}

/** Returns the location in the code from which a function was called. */
export function siteOf(calledFunction: unknown): Site {
  const callSite: Site = {};
  captureStackTrace?.(callSite, calledFunction);
  return callSite;
}

/** Adds the frames of another stack to the stack of an error. */
function addFrames(error: MuonError, site: Site): void {
  const frames = site.stack?.split("\n").filter((line) => /^\s+at /.test(line)) ?? [];
  error.stack = [error.stack, ...frames].join("\n");
}

function stackHeaderOf({ name, message }: MuonError): string {
  return `${name}: ${message}`;
}
