/**
 * Shows a call of the handler `browserCalls` to the middleware as a request to the method's route.
 *
 * This file and `as_route.ts` are frozen: they keep working, and get nothing new.
 *
 * @module
 */

import { checkSpellings } from "../../runtime/rest/path_spelling.ts";
import { isForEveryone, withVary } from "../../runtime/transport/http/vary.ts";
import { TAGGED_JSON } from "../client/tagged_json.ts";
import { Shape } from "../../runtime/model/schema/json_shape.ts";
import { type BodyLimits, readRequestBody } from "../../runtime/rest/body.ts";
import { looseText } from "../../runtime/util/bytes.ts";
import type { MethodRouter } from "../calls/router.ts";
import { taggedJson, withRoomForBase64 } from "../calls/typed_client.ts";
import { isTagged } from "../routing/by_name.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";
import { asRoute } from "./as_route.ts";
import { type Passage, rebuilt, withoutBodyHeaders } from "../routing/passage.ts";

/** Options of {@link imitation}. */
export interface ImitationOptions extends BodyLimits {
  readonly router: MethodRouter;
}

/**
 * Returns the passage of a call by name to a method with a route; `undefined` for any other request.
 *
 * @param request It matches no route.
 * @throws {MuonError} `invalid_argument` if the route cannot carry its input.
 */
export function imitation(
  request: Request,
  options: ImitationOptions,
): Passage | Promise<Passage> | undefined {
  const url = new URL(request.url);
  const named = options.router.namedAt(url.pathname);
  if (named?.route === undefined) return undefined;
  if (isTagged(request)) return typedCall(request, named, options);
  if (request.method !== "OPTIONS") return undefined;
  // The middleware for CORS may be on the path of the route, too.
  return {
    shown: rebuilt(request, { url: url.origin + withPrefix(options.router.prefix, named.route.path) }),
    forDoor: () => request,
  };
}

async function typedCall(
  request: Request,
  target: ExposedMethod,
  { clock, limits, router: { backend, prefix } }: ImitationOptions,
): Promise<Passage> {
  const { origin } = new URL(request.url);
  const { bytes } = await readRequestBody(request, { clock, limits: withRoomForBase64(limits) });
  const { input, hasOneSpelling } = await backend.choose(target);
  const given = taggedJson(limits).decode(bytes);
  const { method, path, body } = asRoute(
    { ...target, input },
    given,
    backend.routes,
  );
  if (hasOneSpelling) {
    checkSpellings(given, backend.routes.match(method, path.split("?", 1)[0]!)!.parameters, Shape.of(input));
  }
  const shown = rebuilt(request, {
    url: origin + withPrefix(prefix, path),
    method,
    headers: describing(body, request),
    body: body?.bytes ?? null,
  });
  const hasSameBody = async (other: Request): Promise<boolean> =>
    looseText(new Uint8Array(await other.arrayBuffer())) ===
      (body === undefined ? "" : looseText(body.bytes));
  const forDoor = async (passed: Request): Promise<Request> => {
    const isReplaced = passed !== shown && body !== undefined && !passed.bodyUsed &&
      !await hasSameBody(passed);
    if (isReplaced || passed.url !== shown.url) {
      throw new TypeError("A middleware cannot change the URL or the body of a call of the typed client");
    }
    const headers = describing({ bytes, contentType: TAGGED_JSON }, passed);
    // Without the client's query, which could replace a field that the middleware has checked.
    return rebuilt(request, { url: origin + prefix + namePathOf(target), headers, body: bytes });
  };
  return {
    shown,
    forDoor,
    // The door has responded to a POST, which no cache keeps, but a cache in the middleware has seen a GET.
    fromDoor: (answer) => isForEveryone(answer) ? answer : withVary(answer, method),
    isCopy: async (other) => other.url === shown.url && (other.bodyUsed || await hasSameBody(other.clone())),
  };
}

/** Returns the headers of a request for another body. */
function describing(
  body: { readonly bytes: Uint8Array; readonly contentType: string } | undefined,
  request: Request,
): Headers {
  const headers = withoutBodyHeaders(request.headers);
  if (body === undefined) return headers;
  headers.set("content-type", body.contentType);
  headers.set("content-length", String(body.bytes.length));
  return headers;
}
