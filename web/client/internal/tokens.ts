/**
 * Asks the application for the token of a call, and renews it.
 *
 * @module
 */

import { CallError } from "./response.ts";
import { SILENCE_TIMEOUT, withSilenceTimeout } from "../silence.ts";
import type { ClientOptions } from "./types.ts";

/** The token of one call. */
export interface CallToken {
  /** The token to send first. */
  readonly current: Promise<string | undefined>;
  /** Returns the token to send after the first was refused. */
  renew(): Promise<string | undefined>;
}

/**
 * Returns a function that gives each call of a client its token. A call invokes it once, with a promise that rejects
 * when the call ends. All calls that began before a renewal share that renewal, however late they are refused, because
 * a refresh token may be valid only once.
 */
export function createTokenSource({ token }: ClientOptions): (stopped: Promise<never>) => CallToken {
  let latestRenewal: Promise<string | undefined> | undefined;
  let isRenewing = false;
  const requestToken = async (renew: boolean) => {
    try {
      return typeof token === "function" ? await token({ renew }) : token;
    } catch (cause) {
      throw new CallError("unauthenticated", "the function for the token has failed", { cause });
    }
  };
  return (stopped) => {
    const renewalAtStart = latestRenewal;
    return {
      current: isRenewing
        ? latestRenewal!
        : withSilenceTimeout(Promise.race([stopped, requestToken(false)]), tokenTimeoutError),
      renew() {
        if (latestRenewal === renewalAtStart) {
          isRenewing = true;
          latestRenewal = withSilenceTimeout(requestToken(true), tokenTimeoutError).finally(() =>
            isRenewing = false
          );
        }
        return latestRenewal!;
      },
    };
  };
}

function tokenTimeoutError(): CallError {
  return new CallError(
    "deadline_exceeded",
    `the function for the token took more than ${SILENCE_TIMEOUT} ms`,
  );
}
