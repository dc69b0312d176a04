/**
 * Checks a request once, before the middleware of a site runs: its origin, its caller, its rate, and the size of a body
 * that no method reads.
 *
 * The caller of a preflight or of a static file is not checked. That exemption covers nothing else: if the application
 * responds in place of the file, the caller is checked then, and the response to a preflight loses its body.
 *
 * @module
 */

import type { Context } from "hono";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { isGetOrHead } from "../../rest/body.ts";
import { type AdmittedRequest, checkOrigin, pathOf, withOpenRouteHint } from "../../rest/entry_checks.ts";
import { REST_ERROR_ID } from "../../rest/errors.ts";
import { refuseRestRequest } from "../../rest/rest_server.ts";
import type { Cors, Page } from "../../../runtime/base/http/cors.ts";
import type { BareAnswer } from "../../../runtime/base/http/host.ts";
import { responseOf } from "../../../runtime/base/http/response.ts";
import { middlewareCorsOf, type PagePermissions } from "../../../runtime/service/app_cors.ts";
import { andThen, isPromise } from "../../../runtime/base/util/async.ts";
import { tooLarge } from "../../../runtime/base/http/body.ts";
import { callOfSite } from "../../access/admission.ts";
import { wantsSocket } from "../../calls/sockets.ts";
import type { Dispatcher } from "../../dispatch/dispatcher.ts";
import type { DispatchContext } from "../../dispatch/settings.ts";
import { copyRequestWith } from "../../routing/middleware_view.ts";
import type { ExposedMethod } from "../../routing/routes.ts";
import { type Matches, runPreflight } from "./last_route.ts";
import { declarationIn, type OpenRouteOptions } from "./open_route.ts";
import type { HonoApp } from "../options.ts";

/** The settings that the checks of all requests to a site share. */
export interface RequestCheckSettings {
  readonly app: HonoApp;
  readonly dispatcher: Dispatcher;
  readonly pages: PagePermissions;
  /** Whether one of the site's `handlers` may serve a request. Such a handler limits the body itself. */
  isForHandler(request: Request): boolean;
}

/** The refusal of a request, if it has one. */
type Verdict = Response | undefined | Promise<Response | undefined>;

const PROBE_PATHS: readonly string[] = ["/healthz", "/readyz"];

/** Checks one request of a client. */
export class RequestChecks {
  /** What `openRoute` has declared for the request. */
  declaration: OpenRouteOptions = {};
  /** The response with which the request was refused. */
  refusal: BareAnswer | undefined;
  /** The caller, if it has been admitted. */
  admitted: DispatchContext["admitted"];
  /** Whether only `crossSite` has let the request pass, so that no handler would serve it. */
  isOnlyForApp = false;
  readonly #site: RequestCheckSettings;
  readonly #request: Request;
  readonly #requestContext: DispatchContext;
  /** The kind of the request's page, before the middleware is asked. */
  readonly #page: Page;
  /** The method that serves the request, unless a middleware responds in its place, as a cache does. */
  #method: ExposedMethod | undefined;
  #hasOwnRoute = false;
  #isPreflight = false;
  /** The request, while its caller is exempt because a file may serve it. */
  #exemptRequest: AdmittedRequest | undefined;
  #sizeError: MuonError | undefined;

  constructor(
    site: RequestCheckSettings,
    { request, requestContext, page }: Pick<AdmittedRequest, "requestContext" | "page"> & {
      readonly request: Request;
    },
  ) {
    this.#page = page;
    this.#site = site;
    this.#request = request;
    this.#requestContext = requestContext;
  }

  /** Runs before the first middleware. `method` is the method whose route or name the request has. */
  beforeApp(context: Context, { handlers, ownRoute }: Matches, method: ExposedMethod | undefined): Verdict {
    const request = this.#request;
    const { dispatcher, isForHandler } = this.#site;
    const { admission, router } = dispatcher.settings;
    this.#hasOwnRoute = ownRoute !== undefined;
    if (!this.#hasOwnRoute && request.method !== "OPTIONS") this.#method = method;
    if (this.#method === undefined) {
      this.declaration = declarationIn(handlers);
      if (!isGetOrHead(request) && (this.#hasOwnRoute || !isForHandler(request))) this.#limitBody(context);
    }
    this.#isPreflight = isPreflight(request);
    if (this.#isPreflight && this.#sizeError === undefined) {
      this.isOnlyForApp = this.declaration.crossSite === true && router.match(request) === undefined;
      return undefined;
    }
    const page = this.#page;
    const isFromOtherSite = page === "foreign" || page === "embedding";
    if (!isFromOtherSite && !admission.checksCallers && this.#sizeError === undefined) return undefined;
    const mayBeFile = isGetOrHead(request) && !this.#hasOwnRoute && this.#method?.route === undefined &&
      (admission.checksCallers || page === "foreign");
    return andThen(mayBeFile && dispatcher.isPublic(request, this.#requestContext), (isFile) =>
      andThen(
        page === "foreign" ? this.#askAppForCors(context, isFile) : undefined,
        (appCors) => this.#check(appCors, isFile),
      ));
  }

  /** Checks the caller if that was left out for a file. Call it when the application responds in place of the file. */
  endExemption(): Verdict {
    const request = this.#exemptRequest;
    this.#exemptRequest = undefined;
    return request && this.#admit(request);
  }

  /** Returns the application's own response, or the response that must replace it. */
  afterApp(response: Response): Response | Promise<Response> {
    if (this.refusal !== undefined) return response;
    // Anybody may send a preflight, so its response must carry no data.
    if (this.#isPreflight && this.#site.dispatcher.settings.admission.checksCallers) {
      discard(response);
      const headers = [...response.headers].filter(([name]) => !name.startsWith("content-"));
      return new Response(null, { status: response.status, headers });
    }
    const verdict = this.#sizeError === undefined
      ? this.endExemption()
      : this.#check(middlewareCorsOf({ res: response }, this.#request.headers.get("origin")), false);
    return andThen(verdict, (refusal) => {
      if (refusal !== undefined) discard(response);
      return refusal ?? response;
    });
  }

  /** `appCors` is the policy of a middleware that allows the request's page. */
  #check(appCors: Cors | undefined, isFile: boolean): Verdict {
    const request = this.#request;
    const { peer, isUpgrade = false } = this.#requestContext;
    const checked = checkOrigin(request, this.#site.dispatcher.settings, {
      arrival: { peer, isUpgrade, corsFor: () => appCors },
      target: this.#method,
      ownRoute: this.#method === undefined && !isFile ? this.declaration : undefined,
    });
    if ("status" in checked) return this.#refuse(checked);
    if (this.#sizeError !== undefined) {
      return this.#refuse(refuseRestRequest(request, this.#sizeError, checked));
    }
    this.isOnlyForApp = this.#method === undefined && checked.page === "foreign";
    if (!isFile) return this.#admit(checked);
    this.#exemptRequest = checked;
    return undefined;
  }

  #admit(checked: AdmittedRequest): Verdict {
    const { dispatcher } = this.#site;
    const request = this.#request;
    const isProbe = this.#method === undefined && isGetOrHead(request) &&
      PROBE_PATHS.includes(pathOf(request));
    if (!dispatcher.settings.admission.checksCallers || isProbe) return undefined;
    const { anonymous } = this.declaration;
    const called = this.#method ??
      (this.#hasOwnRoute ? callOfSite(anonymous) : dispatcher.callOfUnrouted(request, anonymous));
    const refuse = (error: unknown): Verdict => this.#refuse(refuseRestRequest(request, error, checked));
    try {
      const verdict = andThen(
        dispatcher.admit(checked, called, this.#method),
        (passed) => void (this.admitted = { called, passed }),
      );
      return isPromise(verdict) ? verdict.catch(refuse) : undefined;
    } catch (error) {
      return refuse(error);
    }
  }

  #refuse(refusal: BareAnswer): Verdict {
    const finalRefusal = this.#site.dispatcher.finalRefusal(refusal, this.#request, this.#method);
    return andThen(finalRefusal, (settled) => responseOf(this.refusal = settled));
  }

  /** Notes a body that declares too many bytes. A body without a length fails when it is read beyond the limit. */
  #limitBody({ req }: Context): void {
    const { maxMessage: limit = this.#site.dispatcher.settings.limits.maxMessage } = this.declaration;
    const request = this.#request;
    const fail = (size: string): MuonError =>
      this.#sizeError = withOpenRouteHint(
        tooLarge(size, { limit, what: "input", id: REST_ERROR_ID }),
        "maxMessage",
      );
    const declaredLength = request.headers.get("content-length");
    if (Number(declaredLength) > limit) fail(declaredLength!);
    if (declaredLength !== null || request.body === null) return;
    let length = 0;
    const counter = new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller): void {
        length += chunk.length;
        if (length <= limit) return controller.enqueue(chunk);
        const { detail } = fail(`more than ${limit}`);
        // Throw what Hono treats as an `HTTPException`, so that the log shows no failure of the route.
        throw Object.assign(new Error(detail), { getResponse: () => new Response(detail, { status: 413 }) });
      },
    });
    req.raw = copyRequestWith(request, { body: request.body.pipeThrough(counter) });
  }

  /**
   * Asks the middleware whether it allows the request's page. Where something else serves the request, the preflight
   * passes the middleware of the request's own HTTP method, so that `app.get(path, cors(), route)` is asked, too.
   */
  #askAppForCors(context: Context, isFile: boolean): Cors | Promise<Cors | undefined> {
    const request = this.#request;
    const isServed = isFile || this.#method !== undefined || this.#hasOwnRoute && !wantsSocket(request);
    const verb = isServed ? request.method : "OPTIONS";
    return this.#site.pages.ask(
      request,
      (preflight) => runPreflight(this.#site.app, preflight, { verb, context }),
    );
  }
}

/** Whether a request is the question with which a browser learns what a foreign page may send. */
export function isPreflight({ method, headers }: Request): boolean {
  return method === "OPTIONS" && headers.has("access-control-request-method");
}

function discard(response: Response): void {
  response.body?.cancel().catch(() => {});
}
