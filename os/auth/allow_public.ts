/**
 * The guard for methods that must work whatever token a caller still has.
 *
 * @module
 */

import { IS_TOKEN_IGNORED } from "../../runtime/events/credentials.ts";
import type { Guard, Interceptor } from "../../runtime/base/model/interceptor.ts";

/**
 * Marks a method as public, and ignores `authorization`: `accountOf` returns `undefined`. Use it for a login, a renewal
 * or a logout, whose caller may have a token that is no longer valid. The option `forward` still passes the unverified token on.
 */
export const allowPublic: Interceptor = /* @__PURE__ */ publicGuard();

function publicGuard(): Guard {
  const interceptor: Interceptor = (next) => (call) => {
    call.values.set(IS_TOKEN_IGNORED, true);
    return next(call);
  };
  const checksWith: Guard["checksWith"] = { name: "public methods", open: () => ({}) };
  return Object.assign(interceptor, { checksWith, ignoresToken: true });
}
