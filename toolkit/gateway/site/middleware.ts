/**
 * Leads requests through the middleware of a site to its door. One rule keeps guards safe: a method runs only if the
 * middleware has seen a request to that method's own route or name.
 *
 * @module
 */

import type { Context } from "hono";
import { statusOf } from "../../../runtime/model/status.ts";
import { hasBody } from "../../../runtime/rest/body.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { MuonError, pathOf, type ProxyAnswer, refuse, responseOf, routeMethod } from "../../serving/rest.ts";
import { type ApiArrival, type ApiDoor, type ApiDoorOptions, wantsSocket } from "../api_door.ts";
import { isTagged } from "../by_name.ts";
import { type ExposedMethod, namePathOf } from "../routes.ts";
import { corsOf, ownNotFound, respondWith, runApp } from "./hono.ts";
import { imitation } from "./imitation.ts";
import type { HonoApp, WebOptions } from "./options.ts";
import { OpenStreams } from "./open_streams.ts";
import { type Passage, withBody, withoutBodyHeaders } from "./passage.ts";

/** Options of {@link Middleware}. */
export interface MiddlewareOptions
  extends Pick<ApiDoorOptions, "backend" | "clock" | "limits" | "handlers">, Pick<WebOptions, "metadata"> {
  readonly app: HonoApp;
  readonly log: Logger;
  /** For `c.env.stopping`. @default {a signal that is never aborted} */
  readonly stopping?: AbortSignal | undefined;
}

/** What the code in front of a site knows about a request. */
export interface SiteArrival extends ApiArrival {
  /** Keeps the isolate alive until a promise is settled. @default {the process stays} */
  readonly waitUntil?: (promise: Promise<unknown>) => void;
}

/** The response of a site, and the upgrade that its middleware has let through. */
export interface SiteResponse {
  readonly response: Response;
  readonly upgrade?: ProxyAnswer | undefined;
}

/** Runs the Hono application of a site, whose last route is a door. */
export class Middleware {
  readonly #door: ApiDoor;
  readonly #options: MiddlewareOptions;

  constructor(door: ApiDoor, options: MiddlewareOptions) {
    this.#door = door;
    this.#options = options;
  }

  /** Responds to a request whose host is ours. */
  async respond(sent: Request, arrival: SiteArrival): Promise<SiteResponse> {
    const { app, log, stopping = new AbortController().signal } = this.#options;
    const tagged = isTagged(sent);
    let passage: Passage;
    try {
      passage = await this.#passageOf(sent);
    } catch (error) {
      return { response: responseOf(refuse(sent, error)) };
    }
    let answer: ProxyAnswer | undefined;
    const streams = new OpenStreams();
    const lastRoute = async (context: Context): Promise<Response> => {
      const passed = context.req.raw;
      let isUnserved = false;
      answer = await this.#door.front.answer(await passage.forDoor(passed), {
        ...arrival,
        cors: corsOf(context),
        metadata: this.#metadataOf(context),
        hasPassed: (method) => this.#isFor(method, passed),
        unserved: () => isUnserved = true,
      });
      if (answer.body instanceof ReadableStream) answer = { ...answer, body: streams.add(answer.body) };
      // A `Response` cannot have the status 101.
      return isUnserved && await ownNotFound(context) ||
        respondWith(context, answer.status === 101 ? { ...answer, status: 204, body: null } : answer);
    };
    const { environment, peer, waitUntil = (work) => this.#logFailure(work) } = arrival;
    const bindings = { peer, stopping, ...environment };
    const response = await runApp(app, passage.shown, { bindings, waitUntil, log, lastRoute })
      .then((final) => streams.until(final), (error) => {
        streams.end();
        throw error;
      })
      .finally(() => void passage.spare?.body?.cancel().catch(() => {}));
    if (tagged && response.status >= 300 && response.status !== answer?.status) {
      return { response: await forTypedClient(response, answer === undefined) };
    }
    return { response, upgrade: answer?.status === 101 && response.status === 204 ? answer : undefined };
  }

  #passageOf(sent: Request): Passage | Promise<Passage> {
    const { routes } = this.#options.backend;
    // Some servers leave `/a/../admin` in the URL. Hono would not resolve the dots, and the door would.
    const url = new URL(sent.url);
    const request = url.href === sent.url ? sent : new Request(url, sent);
    const { method, headers, signal } = request;
    const named = routes.named(url.pathname);
    const match = this.#door.match(routeMethod(method, (name) => headers.get(name)), url.pathname, request);
    const imitated = imitation(request, { ...this.#options, hasRoute: match !== undefined });
    if (imitated !== undefined) return imitated;
    if (match !== undefined && wantsSocket(request)) {
      return {
        shown: new Request(url, { method: match.target.route?.method ?? "POST", headers, signal }),
        forDoor: (passed) => new Request(passed.url, { headers: passed.headers, signal }),
      };
    }
    // Hono remembers a body as a text or a form, but a signature is made over the bytes.
    const spare = (match ?? named) !== undefined && hasBody(request) ? request.clone() : undefined;
    const forDoor = (passed: Request): Request => {
      if (spare !== undefined && passed.bodyUsed) return withBody(passed.url, passed, spare.body);
      spare?.body?.cancel().catch(() => {});
      return passed;
    };
    return { shown: request, forDoor, spare };
  }

  /** Whether a request is for the route of a method, or for its name if it has no route. */
  #isFor(method: ExposedMethod, request: Request): boolean {
    const path = pathOf(request);
    if (method.route === undefined) return path === namePathOf(method);
    const found = this.#options.backend.routes.match(request.method === "HEAD" ? "GET" : request.method, path)
      ?.target;
    return found?.service === method.service && found.endpoint === method.endpoint;
  }

  #metadataOf(context: Context): ApiArrival["metadata"] {
    const { metadata } = this.#options;
    return metadata && Object.fromEntries(
      Object.entries(metadata).map(([key, read]) => {
        const value = read(context) ?? undefined;
        if (value === undefined || typeof value === "string") return [key.toLowerCase(), value];
        throw new TypeError(
          `The metadata ${key} of web must be a string: its function has returned a ${typeof value}`,
        );
      }),
    );
  }

  #logFailure(work: Promise<unknown>): void {
    Promise.resolve(work).catch((error) =>
      this.#options.log.error("a route failed after its response", { error })
    );
  }
}

/** Gives the refusal of a middleware the form that the typed client reads. A redirect usually leads to a login page. */
async function forTypedClient(response: Response, notProcessed: boolean): Promise<Response> {
  const code = response.status < 400 ? 401 : response.status;
  const isText = /^(?:text\/plain|application\/json|$)/.test(response.headers.get("content-type") ?? "") &&
    !response.headers.has("content-encoding");
  const text = isText ? (await response.text()).slice(0, 1_000) : await response.body?.cancel();
  const status = code === 413 ? "resource_exhausted" : statusOf(code);
  const error = new MuonError(status, text || `a middleware has responded with ${response.status}`, {
    id: "muon.api",
    code,
  });
  return Response.json({ ...error.toJSON(), notProcessed }, {
    status: code,
    headers: withoutBodyHeaders(response.headers),
  });
}
