/**
 * The error for a routine renewal of a connection. Proxies and servers close a connection after some requests or some
 * time, which does not mean that the node or the call has failed.
 *
 * @module
 */

import { MuonError } from "./errors.ts";

/**
 * The shared cause of all renewal errors. It is created on first use, because capturing the stack of an error makes V8
 * parse the whole bundle again, which would delay the start.
 */
let renewalCause: Error | undefined;

/**
 * Creates the error for a call that has not run because its connection is being renewed. The call must be sent on the
 * next connection.
 */
export function renewalError(id: string): MuonError {
  renewalCause ??= new Error("the server has ended a connection that worked");
  return new MuonError("unavailable", "the server renews the connection", {
    id,
    notProcessed: true,
    cause: renewalCause,
  });
}

/** Whether an error was created by {@link renewalError}. */
export function isRenewal(error: MuonError): boolean {
  return renewalCause !== undefined && error.cause === renewalCause;
}
