/**
 * Ends a long call when its caller has lost the permission for it. Services, the gateway, sidecars and `muon mcp` repeat
 * the check with which they admitted the call.
 *
 * @module
 */

import { type Context, type ValueKey, valueKey } from "../model/context.ts";
import { isOfCall, MuonError, valueText } from "../model/errors.ts";
import { ownError } from "../model/own_errors.ts";
import type { Clock, Timer } from "../system/clock.ts";
import type { IncomingCall } from "../transport/transport.ts";

/** Time between two checks, in ms. It leaves a change 6 s to reach this process, if a call must end within 10 s. */
export const RECHECK_INTERVAL = 4_000;
/** How long a call goes on while its checks fail or hang without a decision, in ms. */
export const MAX_UNCHECKED = 60_000;

/** Not `muon.auth`: a gateway takes such an error without a trailer for a refusal before the handler. */
const ERROR_ID = "muon.permission";
const ENDED = "The permission for this call has ended";

/** Checks a caller again. It throws or rejects with `unauthenticated` or `permission_denied` to end the call. */
export type Recheck = () => unknown;

/** The checks of the guards that a call has passed. */
export const RECHECKS: ValueKey<readonly Recheck[]> = valueKey("rechecks", Object.freeze([]));

/**
 * Lets a guard check its caller again, every 4 s while a stream of the call is open. If `check` throws `unauthenticated`
 * or `permission_denied`, or returns `false` or `null`, the call ends with `unauthenticated`. If it fails otherwise or hangs for a
 * minute, the call ends with `unavailable`.
 *
 * @throws {TypeError} If `check` is no function.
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
  const orRefuse = async (): Promise<void> => {
    const result = await check();
    // Libraries say in these ways that a session is gone. To ignore that would leave the stream open.
    if (result === false || result === null) {
      throw ownError("unauthenticated", "its guard refuses the caller");
    }
  };
  values.set(RECHECKS, [...values.get(RECHECKS), orRefuse]);
}

/**
 * Repeats a check until the result is canceled.
 *
 * @param end Called at most once: with `unauthenticated` after a refusal, or with `unavailable` after {@link MAX_UNCHECKED}.
 */
export function repeatCheck(
  clock: Clock,
  check: Recheck,
  end: (error: MuonError) => void,
): Pick<Timer, "cancel"> {
  let undecided = 0;
  let isOver = false;
  const cancel = (): void => {
    isOver = true;
    timer.cancel();
  };
  const fail = (status: "unauthenticated" | "unavailable", detail: string): void => {
    if (isOver) return;
    cancel();
    end(new MuonError(status, detail, { id: ERROR_ID }));
  };
  const run = async (): Promise<void> => {
    if (++undecided * RECHECK_INTERVAL >= MAX_UNCHECKED) {
      return fail("unavailable", "The caller's permission can no longer be checked");
    }
    // Set before the check, which may hang.
    timer = clock.after(RECHECK_INTERVAL, run, { background: true, routine: true });
    try {
      await check();
      undecided = 0;
    } catch (error) {
      const { status, detail } = MuonError.from(error);
      if (status === "unauthenticated" || status === "permission_denied") {
        fail("unauthenticated", `${ENDED}: ${detail}`);
      }
    }
  };
  let timer = clock.after(RECHECK_INTERVAL, run, { background: true, routine: true });
  return { cancel };
}

/**
 * Returns the error with which a guarded stream fails. If the handler relays a stream of another service, that service
 * may notice first that the permission has ended. The caller then needs a new token, and no internal error.
 */
export function withEndedPermission(thrown: unknown): unknown {
  if (!isOfCall(thrown) || thrown.id !== ERROR_ID || thrown.status !== "unauthenticated") return thrown;
  return new MuonError("unauthenticated", ENDED, { id: ERROR_ID, cause: thrown });
}

/** The members with which muon's transports end a call early. muon.v1 has `refuse`, and the others have `stop`. */
type Stoppable = Partial<Record<"stop" | "refuse", (error: MuonError) => void>>;

/** Ends a call whose handler still runs. If the transport can, it also aborts the handler's signal and its input. */
export function stopCall(call: IncomingCall & Stoppable, error: MuonError): void {
  if (!call.over) (call.stop ?? call.refuse ?? call.fail).call(call, error);
}
