/**
 * Creates the value of the option `web`. The value creates its own entry point at a public port and on the edge.
 *
 * @module
 */

import type { Context } from "hono";
import type { EndpointDefinition, ServiceDefinition } from "../../runtime/base/model/definition.ts";
import {
  checkWeb,
  type SiteEntryPoint,
  type SiteEntryPointOptions,
  type Web,
} from "../../runtime/service/web.ts";
import type { Peer } from "../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../runtime/base/http/native_server.ts";
import type { SiteNeeds } from "../../runtime/base/http/protocol_router.ts";
import { type Exposure, exposureOf, patternMatchesAnyRecord, patternsIn } from "../routing/exposure.ts";
import { LACKS_PER_ACCOUNT, patternsOfInternalStarts } from "../routing/internal_workflows.ts";
import { limitsOf } from "../../runtime/base/model/policy.ts";
import { Admission } from "../access/admission.ts";
import { UNKNOWN_ADDRESS } from "../../runtime/base/http/peer_address.ts";
import { PROXY_HEADERS, unknownAddressOf } from "../access/unknown_address.ts";
import { refuseUpgrade, wantsSocket } from "../calls/sockets.ts";
import type { DescribedHandler, Passed } from "../routing/handler.ts";
import { addLastRoute } from "./internal/last_route.ts";
import { localBackend, localRecordOf } from "./internal/local_backend.ts";
import { checkWebOptions, WEB_TIMEOUT, type WebOptions } from "./options.ts";
import { Site } from "./site.ts";

/**
 * The admission result for a site without trusted proxies and without a rate limit. It is the same for all requests,
 * and `ctx.peer` already has the client's address.
 */
const DIRECT_ADMISSION: Passed = { address: "", without: PROXY_HEADERS, added: {} };
/** The same, if the site does not say whether a proxy is in front. */
const UNKNOWN_CLIENT_ADMISSION: Passed = { ...DIRECT_ADMISSION, added: { [UNKNOWN_ADDRESS]: "forwarded" } };

/**
 * Defines a site: its host names, its Hono application, and what it serves in addition to the routes of methods. `run`,
 * `edge` and `createGateway` take the result as their option `web`. `muon api` and `muon dev` load it with `--api_web
 * FILE`.
 *
 * @throws {TypeError} If an option is unknown or invalid.
 *
 * @example
 * ```ts
 * const app = new Hono().use("/admin/*", basicAuth({ username: "admin", password }));
 * export default defineWeb({ hosts: ["shop.example"], app, handlers: [typedCalls, staticFiles("dist")] });
 * ```
 */
export function defineWeb<C = Context>(options: WebOptions<C> = {}): Web {
  const settings = { ...options } as WebOptions;
  checkWebOptions(settings);
  if (settings.app !== undefined) addLastRoute(settings.app);
  return new DefinedWeb(settings);
}

/** Its members are inherited, so that a copy such as `{ ...web, hosts }` is refused instead of silently ignoring `hosts`. */
class DefinedWeb implements Web {
  readonly #options: WebOptions;
  readonly #exposure: Exposure;

  constructor(options: WebOptions) {
    this.#options = options;
    this.#exposure = exposureOf(options.expose);
  }

  get options(): WebOptions {
    return this.#options;
  }

  get namesHosts(): boolean {
    return this.#options.hosts !== undefined;
  }

  open(services: readonly ServiceDefinition[], options: SiteEntryPointOptions): SiteEntryPoint {
    return openEntryPoint(this.#options, services, options);
  }

  exposes(service: ServiceDefinition, endpoint: EndpointDefinition): boolean {
    return this.#exposure.allows({ name: service.name }, localRecordOf(endpoint, service));
  }
}

/**
 * Returns the options that a site was defined with.
 *
 * @throws {TypeError} If the value does not come from {@link defineWeb} of this copy of muon.
 */
export function webOptionsOf(web: Web): WebOptions {
  checkWeb(web);
  if (web instanceof DefinedWeb) return web.options;
  throw new TypeError(
    "web comes from another copy of muon: run the project's own command, as with npx muon or deno task muon",
  );
}

/** Returns what a site requires from the server of its port. */
export function serverNeedsOf({ app, server, websocket, bun, handlers = [] }: WebOptions): SiteNeeds {
  const hasProxy = handlers.some((handler: DescribedHandler) => handler.tunnels);
  return {
    hasApp: app !== undefined,
    upgradesOnlySockets: true,
    native: server && { websocket, bun, hasProxy },
  };
}

function openEntryPoint(
  web: WebOptions,
  services: readonly ServiceDefinition[],
  options: SiteEntryPointOptions,
): SiteEntryPoint {
  const { expose, rate, timeout = options.defaultTimeout ?? WEB_TIMEOUT } = web;
  const { routesByHost, hasOnlyFetchHandler, log } = options;
  const trustedProxies = web.trustedProxies ?? (routesByHost || hasOnlyFetchHandler ? 0 : undefined);
  const limits = limitsOf(options.limits);
  const backend = localBackend(services, { ...options, limits, exposure: exposureOf(expose), timeout });
  const fullAdmission = new Admission({ rate, trustedProxies }, options.clock, log);
  const admit: Admission["admit"] = (request, peer, called) =>
    trustedProxies === undefined
      ? UNKNOWN_CLIENT_ADMISSION
      : unknownAddressOf(request.headers, peer, trustedProxies) === undefined
      ? DIRECT_ADMISSION
      : fullAdmission.admit(request, peer, called);
  const admission = rate === undefined && !trustedProxies ? { admit, checksCallers: false } : fullAdmission;
  const site = new Site({ ...web, timeout }, {
    ...options,
    limits,
    backend,
    admission,
    handlers: [],
    waitUntil: options.waitUntil,
    trustedProxies,
  });
  const unmatchedPatterns = patternsIn(expose).filter((pattern) =>
    !options.mayLackServices && !patternMatchesAnyRecord(pattern, backend.catalog.records)
  );
  const problems = new Set([
    ...site.checkRoutes().map(({ message }) => message),
    ...unmatchedPatterns.filter((pattern) => pattern.startsWith("!")).map((pattern) =>
      `the exclusion ${pattern} in expose matches no service and no method of this process: correct it`
    ),
    ...patternsOfInternalStarts(expose, backend.catalog.records).map((pattern) =>
      `expose names ${pattern}, but ${LACKS_PER_ACCOUNT}`
    ),
  ]);
  if (problems.size > 0) throw new TypeError(`The site cannot be served:\n- ${[...problems].join("\n- ")}`);
  for (const pattern of unmatchedPatterns) {
    log.warn("a pattern in expose matches no method of this process", { pattern });
  }
  return {
    name: "web",
    paths: site.paths,
    matches: () => true,
    declares: (path) => site.declares(path),
    acceptsProbe: (request) => site.acceptsProbe(request),
    hasRoute: (head) => site.hasRoute(head),
    ...serverNeedsOf({ ...web, server: options.server ?? web.server }),
    answer: (request, peer) => site.answer(request, { peer, isReady: options.isReady }),
    fetch: (request: Request, peer: Peer, connection?: NativeConnection) =>
      site.fetch(request, peer, connection),
    upgrade: async (request, peer) => refuseUpgrade(request) ?? await site.upgrade(request, peer),
    async respond(request, edgeContext) {
      const isUpgrade = edgeContext.upgrade !== undefined && wantsSocket(request);
      const { response, upgrade } = await site.respond(
        request,
        isUpgrade ? { ...edgeContext, isUpgrade } : edgeContext,
      );
      if (upgrade?.opened === undefined) return response;
      const subprotocol = upgrade.headers["sec-websocket-protocol"] ?? "";
      return edgeContext.upgrade!({
        subprotocol,
        maxMessage: limits.maxMessage,
        text: true,
        open: upgrade.opened,
      });
    },
    drain: (signal) => site.dispatcher.drain(signal),
  };
}
