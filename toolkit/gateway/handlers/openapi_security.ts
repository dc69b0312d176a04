/**
 * Describes in OpenAPI which credentials the gateway takes.
 *
 * @module
 */

import type { Schema } from "../../inspect/json_schema.ts";

const KEY = { type: "apiKey", in: "header", name: "x-api-key", description: "An API key" };
const BEARER = { type: "http", scheme: "bearer" };

/**
 * Returns the `securitySchemes` and the `security` of a document; `undefined` if everyone may call.
 *
 * @param auth The value of `--api_auth`. The document is public, so it gets no path or address from it.
 */
export function securityOf(
  auth: string,
): { readonly schemes: Schema; readonly security: readonly Schema[] } | undefined {
  if (auth === "none") return undefined;
  const has = (kind: string) => new RegExp(`(?:^|,)\\s*(?:${kind})`).test(auth);
  const hasKeys = has("keys:");
  const hasTokens = has("jwks:|auth:|https?://");
  // Only a service knows which credentials it wants, and whether it wants any.
  const isService = !hasKeys && !hasTokens;
  const schemes = {
    ...(hasKeys || isService) && { apiKey: KEY },
    bearer: !hasTokens ? { ...BEARER, description: hasKeys ? "An API key" : "A token" } : {
      ...BEARER,
      bearerFormat: "JWT",
      description: hasKeys ? "An access token, or an API key" : "An access token",
    },
  };
  const security = Object.keys(schemes).map((name) => ({ [name]: [] }));
  return { schemes, security: isService || has("none(?:,|$)") ? [...security, {}] : security };
}
