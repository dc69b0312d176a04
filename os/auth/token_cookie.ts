/**
 * Keeps a browser's token in a cookie that scripts cannot read.
 *
 * @module
 */

import { hasToken } from "../../runtime/config/authorization.ts";
import { TOKEN_COOKIE } from "./cookie_name.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import { SET_COOKIE } from "../../runtime/base/model/metadata.ts";
import { BEARER, tokenIn, tokenScheme } from "../../runtime/config/token_scheme.ts";

const COOKIE_ATTRIBUTES = "Path=/; Secure; HttpOnly; SameSite=Strict";
/**
 * The maximum length of a token in the cookie. Browsers silently drop a cookie whose name and value have more than 4096
 * bytes.
 */
const MAX_TOKEN_LENGTH = 4_096 - TOKEN_COOKIE.length;
/** The characters that the value of a cookie may have. */
const COOKIE_VALUE = /^[!#-+\--:<-[\]-~]+$/;

/**
 * Stores a token in the caller's browser, in an `HttpOnly` cookie that expires with the token. The gateway and the
 * routes of methods then treat the cookie as `authorization: Bearer TOKEN`, unless the request comes from another
 * site's page.
 *
 * @throws {TypeError | RangeError} If a cookie cannot hold the token.
 *
 * @example
 * ```ts
 * setTokenCookie(ctx, await ctx.use(auth).issue({ id: "ada" }));
 * ```
 */
export function setTokenCookie(context: Pick<Context, "setHeader">, token: string): void {
  if (typeof token !== "string" || !COOKIE_VALUE.test(token)) {
    throw new TypeError(
      "setTokenCookie needs a token: a string without spaces, quotes, commas or semicolons",
    );
  }
  if (token.length > MAX_TOKEN_LENGTH) {
    throw new RangeError(
      `The token has ${token.length} characters, and a cookie holds ${MAX_TOKEN_LENGTH}: issue it with fewer claims or scopes`,
    );
  }
  const expiry = expiryOf(token);
  const expiresAttribute = expiry === undefined ? "" : `; Expires=${expiry.toUTCString()}`;
  context.setHeader({ [SET_COOKIE]: `${TOKEN_COOKIE}=${token}; ${COOKIE_ATTRIBUTES}${expiresAttribute}` });
}

/** Deletes the cookie of {@link setTokenCookie}. The token stays valid until it expires or is revoked. */
export function clearTokenCookie(context: Pick<Context, "setHeader">): void {
  context.setHeader({ [SET_COOKIE]: `${TOKEN_COOKIE}=; ${COOKIE_ATTRIBUTES}; Max-Age=0` });
}

/** Returns the token that the caller has sent in a header or in the cookie, without verifying it. */
export function tokenOf(
  context: Pick<Context, "metadata"> & Partial<Pick<Context, "use">>,
): string | undefined {
  const authorization = context.metadata.get("authorization");
  if (!hasToken(authorization)) return undefined;
  // `context.use` is optional, because the context in a test may have no resources.
  return tokenIn(authorization, BEARER) ?? tokenIn(authorization, context.use?.(tokenScheme) ?? BEARER);
}

/**
 * Returns when a token expires, or `undefined` if it is not a JSON Web Token. In that case the cookie lasts for the
 * browser's session.
 */
function expiryOf(token: string): Date | undefined {
  const [, payload = ""] = token.split(".");
  try {
    const { exp } = JSON.parse(atob(payload.replaceAll("-", "+").replaceAll("_", "/")));
    return typeof exp === "number" ? new Date(exp * 1_000) : undefined;
  } catch {
    return undefined;
  }
}
