/**
 * The gateway: calls into the mesh for those who are no part of it, such as browsers, phones and partners.
 *
 * @module
 */

import {
  type Logger,
  type Mesh,
  MuonError,
  type Peer,
  SILENT,
  system as systemOfRuntime,
} from "../../mod.ts";
import type { Clock } from "../../plugin.ts";
import {
  type BareAnswer,
  type BareRequest,
  CallHeaders,
  Cors,
  headersWithCookieToken,
  isPromise,
  joinVary,
  type Limits,
  limitsOf,
  type MessageSocket,
  pageHeaders,
  pathOfUrl,
  type ProxyAnswer,
  readFields,
  readRequestBody,
  refuse,
  type RequestHead,
  requestWithCookieToken,
  responseOf,
  RestServer,
  type RouteMatch,
  textOf,
  withoutInternal,
} from "../serving/rest.ts";
import { TAGGED_JSON } from "../browser/tagged_json.ts";
import { Catalog } from "../inspect/catalog.ts";
import { type Exposure, exposureOf } from "../inspect/exposure.ts";
import { reportGateway } from "../../runtime/mesh/gateway_traffic.ts";
import { checkServiceName } from "../../runtime/model/definition.ts";
import { Absences, notAvailable } from "./absences.ts";
import { Admission, type AdmissionOptions } from "./admission.ts";
import type { Called } from "./authorize.ts";
import { methodTimeouts, withRoomForBase64 } from "./browser_calls.ts";
import { checkedSocket } from "./checked_socket.ts";
import { forwarder } from "./forward.ts";
import type { GatewayHandler, Passed, Unrouted } from "./handler.ts";
import { exposedMethods } from "./handlers/exposed_methods.ts";
import { openApiDocument } from "./handlers/openapi.ts";
import { headWithToken, isEventSource, requestWithToken } from "./query_token.ts";
import { type ExposedMethod, Routes } from "./routes.ts";
import { Schemas } from "./schemas.ts";
import { serveSocket } from "./sockets.ts";

/** Options of {@link createGateway}. */
export interface GatewayOptions extends AdmissionOptions {
  /** Finds and calls the services. */
  readonly mesh: Mesh;
  /** Methods that may be called, such as `shop.*,!shop.payments`. @default {only those that declare `http`} */
  readonly expose?: string | Exposure;
  /** Services that will run. Until each has registered, a request without a route gets 503, not 404. @default {[]} */
  readonly expect?: readonly string[];
  /** Origins whose pages may call, such as `https://shop.example`; `*`: all, without cookies. @default {[]} */
  readonly cors?: readonly string[];
  /** The flag that sets `cors`, for errors. @default {"--api_cors (or the option cors)"} */
  readonly corsFlag?: string;
  /** Whether callers get the whole text of every error. @default {false} */
  readonly details?: boolean;
  /** Limits for requests. The mesh needs a `maxMessage` that is as large. @default {LIMITS} */
  readonly limits?: Partial<Limits> | undefined;
  /** The `policy.timeout` of the mesh, in ms. It tells browsers when a response is overdue. @default {not known} */
  readonly defaultTimeout?: number | undefined;
  /** Log. @default {none} */
  readonly log?: Logger;
  /** Clock. @default {that of the runtime} */
  readonly clock?: Clock;
  /** Serve requests that no route matches, tried in order. @default {[exposedMethods, openApiDocument]} */
  readonly handlers?: readonly GatewayHandler[];
  /** Called when the exposed methods have changed, and once at the start. */
  readonly changed?: ((routes: Routes) => void) | undefined;
}

/** A running gateway. Disposing it ends its watch of the registry. */
export interface Gateway extends AsyncDisposable {
  /** What is exposed now. */
  readonly routes: Routes;
  /** The services of the mesh. */
  readonly catalog: Catalog;
  /** Responds to a request, for `Deno.serve`, `Bun.serve` and `service.app`. */
  fetch(request: Request, env?: { readonly peer?: Peer }): Promise<Response>;
  /** The same without a web `Request`, which costs less on Node. */
  answer(request: BareRequest, peer: Peer): Promise<BareAnswer> | BareAnswer;
  /** The same for an upgrade request, which `proxy` passes on to a service. */
  upgrade(request: BareRequest, peer: Peer): Promise<ProxyAnswer> | ProxyAnswer;
  /** Whether a WebSocket can be opened at a path. */
  takesSocket(path: string): boolean;
  /** Calls the method at a path over a WebSocket: each message is a value as JSON, in both directions. */
  socket(socket: MessageSocket, peer: Peer, head: RequestHead): void;
  /** Waits for running calls. At the signal, ends the streams that are still open. */
  drain(signal: AbortSignal): Promise<void>;
}

/**
 * Creates a gateway. It follows the registry: a service that starts is reachable at once, without a configuration.
 *
 * @throws {CommandError} If `expose` or `rate` is wrong.
 * @throws {TypeError | RangeError} If an origin in `cors`, a name in `expect` or a limit is wrong.
 *
 * @example
 * ```ts
 * await using mesh = await connect();
 * await using gateway = await createGateway({ mesh, expose: "shop.*" });
 * Deno.serve((request) => gateway.fetch(request));
 * ```
 */
export async function createGateway(options: GatewayOptions): Promise<Gateway> {
  const clock = options.clock ?? (await systemOfRuntime()).clock;
  const core = new GatewayCore(options, clock);
  await core.open();
  return core;
}

/** Headers of a WebSocket's request that become metadata, if its host cannot list them all. */
const SOCKET_METADATA = ["authorization", "cookie", "x-api-key"];

/** The peer of a request that comes without one. */
const UNKNOWN: Peer = { address: "" };

class GatewayCore implements Gateway {
  readonly #options: GatewayOptions;
  readonly #clock: Clock;
  readonly #exposure: Exposure;
  readonly #cors: Cors;
  readonly #server: RestServer<ExposedMethod>;
  readonly #browserServer: RestServer<ExposedMethod>;
  readonly #admission: Admission;
  readonly #absences: Absences;
  readonly #limits: Required<Limits>;
  #schemas: Schemas | undefined;
  #catalog: Catalog | undefined;
  #routes: Routes | undefined;
  #reported: Disposable | undefined;

  constructor(options: GatewayOptions, clock: Clock) {
    const { mesh, expose, expect = [], cors = [], log = SILENT, details = false } = options;
    this.#options = options;
    this.#clock = clock;
    this.#exposure = typeof expose === "object" ? expose : exposureOf(expose);
    this.#cors = new Cors({
      origins: cors,
      setting: options.corsFlag ?? "--api_cors (or the option cors)",
      methods: "GET, POST, PUT, PATCH, DELETE",
    });
    this.#admission = new Admission(options, clock, log);
    if (!Array.isArray(expect)) {
      throw new TypeError(`expect must be an array of services' names: current value is ${String(expect)}`);
    }
    for (const name of expect) checkServiceName(name);
    this.#absences = new Absences(expect);
    const limits = this.#limits = limitsOf(options.limits);
    const accept = forwarder({ mesh, log, details, limits, clock });
    this.#server = new RestServer({ clock, limits, accept });
    this.#browserServer = new RestServer({ clock, limits: withRoomForBase64(limits), accept });
  }

  async open(): Promise<void> {
    const { mesh } = this.#options;
    this.#catalog = await Catalog.open({
      mesh,
      clock: this.#clock,
      changed: (catalog) => this.#follow(catalog),
      undescribed: (why) => this.#options.log?.warn("a service has no routes", { why }),
    });
    this.#reported = reportGateway(mesh);
  }

  get routes(): Routes {
    return this.#routes!;
  }

  get catalog(): Catalog {
    return this.#catalog!;
  }

  async fetch(request: Request, { peer = UNKNOWN }: { readonly peer?: Peer } = {}): Promise<Response> {
    return responseOf(await this.answer(request, peer));
  }

  answer(request: BareRequest, peer: Peer): Promise<BareAnswer> | BareAnswer {
    return this.#route(request, { peer, upgrade: false });
  }

  upgrade(request: BareRequest, peer: Peer): Promise<ProxyAnswer> | ProxyAnswer {
    // The body of an upgrade request cannot be read: a method would get an empty input.
    if (request.method !== "GET" || request.headers.get("upgrade")?.toLowerCase() !== "websocket") {
      const detail = "only a GET can upgrade, and only to a WebSocket";
      return refuse(request, new MuonError("invalid_argument", detail, { id: "muon.api" }));
    }
    return this.#route(request, { peer, upgrade: true });
  }

  #route(
    request: BareRequest,
    { peer, upgrade }: { readonly peer: Peer; readonly upgrade: boolean },
  ): Promise<ProxyAnswer> | ProxyAnswer {
    const whole = request.path ?? pathOfUrl(request.url);
    const mark = whole.indexOf("?");
    const path = mark < 0 ? whole : whole.slice(0, mark);
    const origin = request.headers.get("origin");
    const page = origin === null ? request.headers : pageHeaders(request);
    if (!this.#cors.allows(origin, page)) {
      return refuse(request, this.#cors.refusal(origin!, "muon.api"), { headers: { vary: "origin" } });
    }
    const headers = this.#cors.headers(origin, page);
    if (request.method === "OPTIONS") {
      return { status: 204, headers: { ...headers, ...this.#cors.preflight(request.headers) }, body: null };
    }
    const method = request.method === "HEAD" ? "GET" : request.method;
    // The browser's client calls by name, and `/orders/cancel` must not be taken for the route `/orders/:id`.
    const match = isTagged(request) ? undefined : this.routes.match(method, path);
    if (match !== undefined) return this.#call(request, { peer, match, headers });
    return this.#unrouted(request, { peer, path, headers, upgrade });
  }

  takesSocket(path: string): boolean {
    return this.#streamAt(path) !== undefined;
  }

  socket(socket: MessageSocket, peer: Peer, sent: RequestHead): void {
    const { mesh, log = SILENT, details = false, authorize } = this.#options;
    const { target, parameters } = this.#streamAt(sent.path)!;
    const head = authorize === undefined ? sent : headWithToken(sent, target);
    const limits = this.#limits;
    const headers = headersWithCookieToken({
      get: (name) => head.header(name),
      forEach: head.forEach?.bind(head) ?? ((told) => {
        for (const name of SOCKET_METADATA) if (head.header(name) !== null) told(head.header(name)!, name);
      }),
    }, this.#cors);
    const given = new CallHeaders(headers);
    const passed = this.#admit({ headers }, peer, target);
    const admitted = passed.then(async ({ added, without }) => ({
      target: await this.#schemas!.choose(target),
      metadata: withoutInternal(given.metadata(limits.maxMetadata), without).with(added),
    }));
    const recheck = async (): Promise<unknown> => (await passed).recheck?.();
    serveSocket(authorize === undefined ? socket : checkedSocket(socket, this.#clock, recheck), {
      mesh,
      log,
      details,
      limits,
      parameters,
      query: queryOf(head.path),
      admitted,
    });
  }

  /** Finds the method that streams at a path. Its route may have any HTTP method: a WebSocket always begins with GET. */
  #streamAt(whole: string): RouteMatch<ExposedMethod> | undefined {
    const path = whole.split("?", 1)[0]!;
    const [, service = "", member = ""] = path.split("/");
    const target = this.routes.find(service, member);
    const found = [
      ...this.routes.methodsOf(path).map((method) => this.routes.match(method, path)!),
      ...target === undefined ? [] : [{ target, parameters: {} }],
    ];
    return found.find((match) => match.target.method.metadata.stream === "true");
  }

  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#server.drain(signal), this.#browserServer.drain(signal)]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#reported?.[Symbol.dispose]();
    await this.#catalog?.[Symbol.asyncDispose]();
  }

  /** Computes the routes after a change of the registry. Running calls are not affected. */
  #follow(catalog: Catalog): void {
    const before = this.#routes;
    this.#absences.update(catalog.records);
    const away = this.#absences.records;
    const routes = this.#routes = new Routes(catalog, { exposure: this.#exposure, before, away });
    for (const { http, first, second } of routes.conflicts) {
      if (before?.conflicts.some((known) => known.http === http && known.second.service === second.service)) {
        continue;
      }
      this.#options.log?.warn("two methods have the same route", {
        http,
        served: first.service,
        unreachable: second.service,
      });
    }
    (this.#schemas ??= new Schemas(catalog, this.#clock)).load(routes.methods);
    this.#options.changed?.(routes);
  }

  #call(
    sent: BareRequest,
    how: Asked & { readonly match: RouteMatch<ExposedMethod>; readonly input?: unknown },
  ): Promise<BareAnswer> | BareAnswer {
    const { peer, match, headers, input } = how;
    const readsQuery = match.target.streams && this.#options.authorize !== undefined && isEventSource(sent);
    const request = requestWithCookieToken(
      readsQuery ? requestWithToken(sent, match.target) : sent,
      this.#cors,
    );
    const refused = (error: unknown) => refuse(request, error, { headers });
    const tagged = input === undefined && isTagged(request);
    const answer = ({ added: metadata, without, recheck }: Passed) => {
      const call = (target: ExposedMethod) =>
        (tagged ? this.#browserServer : this.#server).answer(request, {
          peer,
          match: {
            target: tagged
              ? { ...target, tagged, body: undefined, download: undefined, statuses: undefined }
              : target,
            parameters: match.parameters,
          },
          contentType: tagged ? "application/json" : undefined,
          headers,
          metadata,
          without,
          input,
        });
      const checked = (target: ExposedMethod) =>
        call(recheck === undefined ? target : { ...target, recheck });
      const chosen = this.#schemas!.choose(match.target);
      return isPromise(chosen) ? chosen.then(checked, refused) : checked(chosen);
    };
    try {
      const passed = this.#admission.admit(request, peer, match.target);
      return isPromise(passed) ? passed.then(answer).catch(refused) : answer(passed);
    } catch (error) {
      return refused(error);
    }
  }

  async #admit(request: WithHeaders, peer: Peer, called: Called): Promise<Passed> {
    return await this.#admission.admit(request, peer, called);
  }

  async #unrouted(
    sent: BareRequest,
    { path, upgrade, ...asked }: Asked & Pick<Unrouted, "path" | "upgrade">,
  ): Promise<ProxyAnswer> {
    const { headers } = asked;
    const readsQuery = this.#options.authorize !== undefined && (upgrade || isEventSource(sent));
    const request = requestWithCookieToken(readsQuery ? requestWithToken(sent, undefined) : sent, this.#cors);
    const limits = this.#limits;
    try {
      const { handlers = [exposedMethods, openApiDocument] } = this.#options;
      const unrouted: Unrouted = {
        request,
        path,
        upgrade,
        routes: this.routes,
        catalog: this.catalog,
        absences: this.#absences,
        clock: this.#clock,
        limits,
        query: () =>
          readFields(queryOf(request.path ?? pathOfUrl(request.url)), limits)
            .map(([name, value]) => [name, textOf(value, name)]),
        body: () => readRequestBody(request, { clock: this.#clock, limits }),
        call: (target, input) => this.#call(sent, { ...asked, match: { target, parameters: {} }, input }),
        admit: (name) => this.#admit(request, asked.peer, { record: { name }, method: NO_METHOD }),
      };
      for (const handler of [methodTimeouts(this.#options.defaultTimeout), ...handlers]) {
        const answer = await handler(unrouted);
        if (answer === undefined) continue;
        // A mix of two policies could allow what neither does, or what browsers refuse.
        const own = answer.headers["access-control-allow-origin"] !== undefined;
        const vary = headers && { vary: joinVary(answer.headers.vary, "origin") };
        return { ...answer, headers: { ...!own && headers, ...answer.headers, ...vary } };
      }
    } catch (error) {
      return refuse(request, error, { headers });
    }
    // Any path may be a route of an expected service, except for a call by name of another service.
    const { awaited } = this.#absences;
    if (isTagged(request) ? awaited.has(path.split("/")[1]!) : awaited.size > 0) {
      return refuse(request, notAvailable("a service"), { headers });
    }
    const methods = isTagged(request) ? [] : this.routes.methodsOf(path);
    if (methods.length > 0) {
      const error = new MuonError(
        "unimplemented",
        `${path} takes ${methods.join(", ")}, not ${request.method}`,
        {
          id: "muon.api",
        },
      );
      return refuse(request, error, { status: 405, headers: { ...headers, allow: methods.join(", ") } });
    }
    const detail = `nothing is served at ${request.method} ${path.slice(0, 200)}; /openapi.json has what is`;
    return refuse(request, new MuonError("not_found", detail, { id: "muon.api" }), { headers });
  }
}

function isTagged({ method, headers }: BareRequest): boolean {
  return method === "POST" && headers.get("content-type") === TAGGED_JSON;
}

function queryOf(path: string): string {
  return path.includes("?") ? path.slice(path.indexOf("?") + 1) : "";
}

/** A request of which only the headers are read. */
interface WithHeaders {
  readonly headers: Pick<BareRequest["headers"], "get">;
}

/** What is called if it is no method. */
const NO_METHOD = { name: "", request: null, response: null, metadata: {} };

/** Who sent a request, and the headers of its response. */
interface Asked {
  readonly peer: Peer;
  readonly headers: Readonly<Record<string, string>> | undefined;
}
