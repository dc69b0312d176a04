/**
 * Lets a caller whose token is no longer valid reach the methods with `allowPublic`, such as a login.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { IGNORES_TOKEN } from "../../../runtime/base/model/authorization.ts";
import type { Authorize } from "../authorize.ts";

/**
 * Wraps an {@link Authorize}: if it refuses the `authorization` header for a method that ignores tokens, it is called
 * again without that header. This admits nobody who would not be admitted without the header.
 */
export function withPublicMethods(authorize: Authorize): Authorize {
  const ignoringRefusedToken: Authorize = async (request, called) => {
    try {
      return await authorize(request, called);
    } catch (error) {
      if (MuonError.from(error).status !== "unauthenticated") throw error;
      const readHeaderWithoutToken = (name: string): string | null =>
        name === "authorization" ? null : request.header(name);
      return await authorize({ ...request, header: readHeaderWithoutToken }, called);
    }
  };
  return (request, called) =>
    called.method.metadata[IGNORES_TOKEN] === "true" && request.header("authorization") !== null
      ? ignoringRefusedToken(request, called)
      : authorize(request, called);
}
