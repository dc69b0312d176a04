/**
 * Shows a call of the handler `browserCalls` to the middleware as a request to the method's route.
 *
 * This file and `as_route.ts` are frozen: they keep working, and get no new features.
 *
 * @module
 */

import { checkPathSpellings } from "../../runtime/rest/path_spelling.ts";
import { isPubliclyCacheable, withVary } from "../../runtime/transport/http/vary.ts";
import { TAGGED_JSON } from "../client/tagged_json.ts";
import { Shape } from "../../runtime/model/schema/json_shape.ts";
import { type BodyLimits, readRequestBody } from "../../runtime/rest/body.ts";
import { looseText } from "../../runtime/util/bytes.ts";
import type { MethodRouter } from "../calls/router.ts";
import { limitsForBase64, taggedJson } from "../calls/typed_client.ts";
import { isTaggedCallByName } from "../routing/by_name.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";
import { toRouteRequest } from "./as_route.ts";
import { copyRequestWith, type MiddlewareView, withoutBodyHeaders } from "../routing/middleware_view.ts";

/** Options of {@link imitateRouteRequest}. */
export interface ImitationOptions extends BodyLimits {
  readonly router: MethodRouter;
}

/**
 * Returns the middleware view for a call by name to a method that has a route; `undefined` for any other request.
 *
 * @param request A request that matches no route.
 * @throws {MuonError} `invalid_argument` if the route cannot carry the call's input.
 */
export function imitateRouteRequest(
  request: Request,
  options: ImitationOptions,
): MiddlewareView | Promise<MiddlewareView> | undefined {
  const url = new URL(request.url);
  const namedMethod = options.router.namedAt(url.pathname);
  if (namedMethod?.route === undefined) return undefined;
  if (isTaggedCallByName(request)) return imitateTypedCall(request, namedMethod, options);
  if (request.method !== "OPTIONS") return undefined;
  // Show a preflight at the route's path too, because the CORS middleware may be registered for that path.
  return {
    middlewareRequest: copyRequestWith(request, {
      url: url.origin + withPrefix(options.router.prefix, namedMethod.route.path),
    }),
    toEntryPoint: () => request,
  };
}

async function imitateTypedCall(
  request: Request,
  target: ExposedMethod,
  { clock, limits, router: { backend, prefix } }: ImitationOptions,
): Promise<MiddlewareView> {
  const { origin } = new URL(request.url);
  const { bytes } = await readRequestBody(request, { clock, limits: limitsForBase64(limits) });
  const { input } = await backend.choose(target);
  const callInput = taggedJson(limits).decode(bytes);
  const { method, path, body } = toRouteRequest(
    { ...target, input },
    callInput,
    backend.routes,
  );
  checkPathSpellings(
    callInput,
    backend.routes.match(method, path.split("?", 1)[0]!)!.parameters,
    Shape.of(input),
  );
  const shownRequest = copyRequestWith(request, {
    url: origin + withPrefix(prefix, path),
    method,
    headers: headersForBody(body, request),
    body: body?.bytes ?? null,
  });
  const hasSameBody = async (other: Request): Promise<boolean> =>
    looseText(new Uint8Array(await other.arrayBuffer())) ===
      (body === undefined ? "" : looseText(body.bytes));
  const forEntryPoint = async (passedRequest: Request): Promise<Request> => {
    const isReplaced = passedRequest !== shownRequest && body !== undefined && !passedRequest.bodyUsed &&
      !await hasSameBody(passedRequest);
    if (isReplaced || passedRequest.url !== shownRequest.url) {
      throw new TypeError("A middleware cannot change the URL or the body of a call of the typed client");
    }
    const headers = headersForBody({ bytes, contentType: TAGGED_JSON }, passedRequest);
    // Drop the client's query, because it could override a field that the middleware has checked.
    return copyRequestWith(request, { url: origin + prefix + namePathOf(target), headers, body: bytes });
  };
  return {
    middlewareRequest: shownRequest,
    toEntryPoint: forEntryPoint,
    // Add `Vary` unless the response is for everyone. The entry point has responded to a POST, which no cache stores,
    // but a cache in the middleware has seen a GET.
    fromEntryPoint: (response) => isPubliclyCacheable(response) ? response : withVary(response, method),
    isCopy: async (other) =>
      other.url === shownRequest.url && (other.bodyUsed || await hasSameBody(other.clone())),
  };
}

/** Returns the headers of a request, with the content headers replaced by those of another body. */
function headersForBody(
  body: { readonly bytes: Uint8Array; readonly contentType: string } | undefined,
  request: Request,
): Headers {
  const headers = withoutBodyHeaders(request.headers);
  if (body === undefined) return headers;
  headers.set("content-type", body.contentType);
  headers.set("content-length", String(body.bytes.length));
  return headers;
}
