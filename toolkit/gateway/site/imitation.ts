/**
 * Shows a call of the handler `browserCalls` to the middleware as a request to the method's route.
 *
 * This file and `as_route.ts` are frozen: they keep working, and get nothing new.
 *
 * @module
 */

import { TAGGED_JSON } from "../../browser/tagged_json.ts";
import { looseText, readRequestBody, refusal } from "../../serving/rest.ts";
import type { ApiDoorOptions } from "../api_door.ts";
import { taggedJson, withRoomForBase64 } from "../browser_calls.ts";
import { isTagged } from "../by_name.ts";
import { browserCalls } from "../handlers/exposed_methods.ts";
import { type ExposedMethod, namePathOf } from "../routes.ts";
import { asRoute, TYPED_CALL } from "./as_route.ts";
import { type Passage, withBody, withoutBodyHeaders } from "./passage.ts";

/** Options of {@link imitation}. */
export interface ImitationOptions extends Pick<ApiDoorOptions, "backend" | "clock" | "limits" | "handlers"> {
  /** Whether the request matches the route of a method. */
  readonly hasRoute: boolean;
}

/**
 * Returns the passage of a call by name to a method with a route; `undefined` for any other request.
 *
 * @throws {MuonError} `invalid_argument` if the request looks like an imitation, or the route cannot carry its input.
 */
export function imitation(
  request: Request,
  options: ImitationOptions,
): Passage | Promise<Passage> | undefined {
  const url = new URL(request.url);
  if (url.searchParams.has(TYPED_CALL)) {
    throw refusal("invalid_argument", `the parameter ${TYPED_CALL} is reserved`);
  }
  const named = options.backend.routes.named(url.pathname);
  if (named?.route === undefined || options.hasRoute || !options.handlers.includes(browserCalls)) {
    return undefined;
  }
  if (isTagged(request)) return typedCall(request, named, options);
  if (request.method !== "OPTIONS") return undefined;
  // The middleware for CORS may be on the path of the route, too.
  return { shown: new Request(url.origin + named.route.path, request), forDoor: () => request };
}

async function typedCall(
  request: Request,
  target: ExposedMethod,
  { backend, clock, limits }: ImitationOptions,
): Promise<Passage> {
  const { signal } = request;
  const { origin } = new URL(request.url);
  const { bytes } = await readRequestBody(request, { clock, limits: withRoomForBase64(limits) });
  const { input } = await backend.choose(target);
  const { method, path, body } = asRoute(
    { ...target, input },
    taggedJson(limits).decode(bytes),
    backend.routes,
  );
  const shown = withBody(
    origin + path,
    { method, headers: describing(body, request), signal },
    body?.bytes ?? null,
  );
  const forDoor = async (passed: Request): Promise<Request> => {
    const isReplaced = passed !== shown && body !== undefined && !passed.bodyUsed &&
      looseText(new Uint8Array(await passed.arrayBuffer())) !== looseText(body.bytes);
    if (isReplaced || passed.url !== shown.url) {
      throw new TypeError("A middleware cannot change the URL or the body of a call of the typed client");
    }
    // Without the client's query, which could replace a field that the middleware has checked.
    const headers = describing({ bytes, contentType: TAGGED_JSON }, passed);
    return withBody(origin + namePathOf(target), { method: "POST", headers, signal }, bytes);
  };
  return { shown, forDoor };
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
