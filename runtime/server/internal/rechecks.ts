/**
 * Ends a long call when its caller has lost the permission for it. Services, the gateway, sidecars and `muon mcp` repeat
 * the check with which they admitted the call.
 *
 * @module
 */

import { type Context, type ValueKey, valueKey } from "../../base/model/context.ts";
import { isOfCall, MuonError, valueText } from "../../base/model/errors.ts";
import { ownError } from "../../base/model/own_errors.ts";
import type { Clock, Timer } from "../../base/system/clock.ts";
import type { IncomingCall } from "../../transport/transport.ts";

/**
 * Interval between two checks, in ms. If a call must end within 10 s of a revoked permission, this leaves 6 s for the
 * change to reach this process.
 */
export const RECHECK_INTERVAL = 4_000;
/** How long a call may continue while its checks fail or hang without a decision, in ms. */
export const MAX_UNCHECKED_TIME = 60_000;

/**
 * The id of the errors that end a call. It is not `muon.auth`, because a gateway treats an error with that id and no
 * trailer as a refusal before the handler started.
 */
const ERROR_ID = "muon.permission";
const PERMISSION_ENDED_MESSAGE = "The permission for this call has ended";

/** Checks a caller again. To end the call, it throws or rejects with `unauthenticated` or `permission_denied`. */
export type Recheck = () => unknown;

/** The key of the context value that holds the checks of all guards that a call has passed. */
export const RECHECKS: ValueKey<readonly Recheck[]> = valueKey("rechecks", Object.freeze([]));

/** The repeated checks of one call. */
export interface RepeatedCheck extends Pick<Timer, "cancel"> {
  /** Runs a further check now, whose refusal also ends the call. It never rejects. */
  checkNow(check: Recheck): Promise<void>;
}

/** Is called when the repeated checks of a call begin. The function that it returns is called when they end. */
type RecheckListener = (checks: RepeatedCheck) => () => void;

const LISTENER = valueKey<RecheckListener | undefined>("recheck listener", undefined);
/** Connects a listener that comes after the checks have begun, as that of a guard which waits for a token's verification. */
const CONNECT_LISTENER = valueKey<(() => void) | undefined>("connect recheck listener", undefined);

/** Lets a guard check its caller between two intervals. A call has one listener: the last. */
export function onRechecks({ values }: Pick<Context, "values">, listener: RecheckListener): void {
  values.set(LISTENER, listener);
  values.get(CONNECT_LISTENER)?.();
}

/**
 * Lets a guard check its caller again, every 4 s while a stream of the call is open. If `check` throws
 * `unauthenticated` or `permission_denied`, or returns `false` or `null`, the call ends with `unauthenticated`. If
 * `check` keeps failing in other ways or hangs for a minute, the call ends with `unavailable`.
 *
 * @throws {TypeError} If `check` is not a function.
 *
 * @example
 * ```ts
 * const signedIn: Interceptor = (next) => async (call) => {
 *   call.values.set(user, await userOf(call.metadata)); // Throws `unauthenticated`.
 *   recheck(call, () => userOf(call.metadata));
 *   return next(call);
 * };
 * ```
 */
export function recheck({ values }: Pick<Context, "values">, check: () => unknown): void {
  if (typeof check !== "function") {
    throw new TypeError(`recheck needs a function: current value is ${valueText(check)}`);
  }
  const checkOrThrow = async (): Promise<void> => {
    const result = await check();
    // Treat `false` and `null` as a refusal, because libraries return them when a session is gone. Ignoring them would
    // leave the stream open.
    if (result === false || result === null) {
      throw ownError("unauthenticated", "its guard refuses the caller");
    }
  };
  values.set(RECHECKS, [...values.get(RECHECKS), checkOrThrow]);
}

/**
 * Repeats a check at intervals, until `cancel` of the returned object is called.
 *
 * @param end Called at most once: with `unauthenticated` after a refusal, or with `unavailable` after {@link MAX_UNCHECKED_TIME}.
 */
export function repeatCheck(
  clock: Clock,
  check: Recheck,
  end: (error: MuonError) => void,
): RepeatedCheck {
  let undecidedChecks = 0;
  let isOver = false;
  const stopChecking = (): void => {
    isOver = true;
    timer.cancel();
  };
  const failCall = (status: "unauthenticated" | "unavailable", detail: string): void => {
    if (isOver) return;
    stopChecking();
    end(new MuonError(status, detail, { id: ERROR_ID }));
  };
  const endIfRefused = (error: unknown): void => {
    const { status, detail } = MuonError.from(error);
    if (status === "unauthenticated" || status === "permission_denied") {
      failCall("unauthenticated", `${PERMISSION_ENDED_MESSAGE}: ${detail}`);
    }
  };
  const run = async (): Promise<void> => {
    if (++undecidedChecks * RECHECK_INTERVAL >= MAX_UNCHECKED_TIME) {
      return failCall("unavailable", "The caller's permission can no longer be checked");
    }
    // Schedule the next check first, because this check may hang.
    timer = clock.after(RECHECK_INTERVAL, run, { background: true, routine: true });
    try {
      await check();
      undecidedChecks = 0;
    } catch (error) {
      endIfRefused(error);
    }
  };
  let timer = clock.after(RECHECK_INTERVAL, run, { background: true, routine: true });
  return {
    cancel: stopChecking,
    checkNow: (furtherCheck) => Promise.resolve().then(furtherCheck).then(() => {}, endIfRefused),
  };
}

/** Repeats the checks of a call's guards, and ends the call when a guard no longer admits the caller. */
export function repeatGuards(
  clock: Clock,
  call: IncomingCall,
  { values }: Pick<Context, "values">,
): Pick<Timer, "cancel"> {
  let disconnect: (() => void) | undefined;
  const connect = (): void => {
    disconnect?.();
    disconnect = values.get(LISTENER)?.(checks);
  };
  const cancel = (): void => {
    checks.cancel();
    disconnect?.();
    values.set(CONNECT_LISTENER, undefined);
  };
  const checks = repeatCheck(clock, async () => {
    // Stop checking once the call is over, because a handler that ignores its signal may never end.
    if (call.over) return cancel();
    for (const check of values.get(RECHECKS)) await check();
  }, (error) => {
    cancel();
    stopCall(call, error);
  });
  values.set(CONNECT_LISTENER, connect);
  connect();
  return { cancel };
}

/**
 * Returns the error with which a guarded stream fails. If the handler relays a stream of another service, that service
 * may notice first that the permission has ended. The caller must then get `unauthenticated` instead of an internal
 * error, so that it fetches a new token.
 */
export function withEndedPermission(thrown: unknown): unknown {
  if (!isOfCall(thrown) || thrown.id !== ERROR_ID || thrown.status !== "unauthenticated") return thrown;
  return new MuonError("unauthenticated", PERMISSION_ENDED_MESSAGE, { id: ERROR_ID, cause: thrown });
}

/** The methods with which muon's transports end a call early. muon.v1 has `refuse`, and the others have `stop`. */
type Stoppable = Partial<Record<"stop" | "refuse", (error: MuonError) => void>>;

/**
 * Ends a call whose handler still runs. If the transport supports it, this also aborts the handler's signal and its
 * input.
 */
export function stopCall(call: IncomingCall & Stoppable, error: MuonError): void {
  if (!call.over) (call.stop ?? call.refuse ?? call.fail).call(call, error);
}
