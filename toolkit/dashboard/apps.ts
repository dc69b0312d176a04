/**
 * A web proxy like Go Micro's: `muon web` forwards the path `/shop/cart` to the path `/cart` of the service
 * `NAMESPACE.shop`.
 *
 * The pages of web apps are served on a separate port, because a page on the dashboard's origin could use the
 * dashboard's API to call every service. The dashboard's port redirects browsers to that port, and sandboxes every
 * other app response that it forwards.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import { openGateway } from "../../web/gateway/gateway.ts";
import type { GatewayHandler, Passed, Unrouted } from "../../web/routing/handler.ts";
import { proxy } from "../../web/handlers/proxy.ts";
import { goMicroServiceOf } from "../../web/handlers/go_micro_paths.ts";
import { exposureOf } from "../../web/routing/exposure.ts";
import { defineWeb } from "../../web/site/define.ts";
import type { GuardOptions } from "../serving/guard.ts";
import { serveGuarded, type ServerSection } from "../serving/guarded_server.ts";
import type { ServerMonitoring } from "../serving/ops.ts";
import { MuonError } from "../../mod.ts";

/** Options of {@link serveWebApps}. `name` and `token` are the same as the dashboard's. */
export interface WebAppProxyOptions extends Pick<GuardOptions, "name" | "token"> {
  /** `host:port` for the pages of apps. */
  readonly address: string;
  /** The host names by which browsers reach the apps' port. */
  readonly hosts: readonly string[];
  /** The prefix of the names of the apps' services. */
  readonly namespace: string;
  /** Origins whose pages may call the apps. */
  readonly origins: readonly string[];
  /** The token of the dashboard, which apps never see. Apps need only a token that the user has set. */
  readonly dashboardToken: string | undefined;
  /** Counts the requests. */
  readonly ops: ServerMonitoring;
}

/** The running proxy. Disposing it closes its port. */
export interface WebAppProxy extends AsyncDisposable {
  /** The URL at which the pages of apps are served. */
  readonly url: string;
  /** Handles the requests for apps that arrive on the dashboard's port. */
  readonly section: ServerSection;
}

/**
 * Matches a path whose first segment can be the name of an app. The dashboard's own paths contain a dot, or are below
 * `/-/` or `/packages/`.
 */
const APP_PATH = /^\/(?!packages\/)[a-zA-Z0-9][\w-]*(?:[/?]|$)/;

/**
 * The default headers of an app's response. The dashboard's stricter headers would block the app's inline scripts and
 * forms.
 */
const APP_HEADERS = { "content-security-policy": "frame-ancestors 'self'", "referrer-policy": "same-origin" };

/** Opens the port for the pages of apps. */
export async function serveWebApps(line: CommandLine, options: WebAppProxyOptions): Promise<WebAppProxy> {
  const { namespace, origins, hosts, token, dashboardToken } = options;
  const { log, system: { clock } } = line;
  const proxyToApp = proxy({
    exposure: exposureOf("*"),
    namespace,
    strip: true,
    ca: line.options.tls?.ca,
    log,
  });
  const handler: GatewayHandler = async (unrouted) => {
    const admitRequest = async (name: string) =>
      withoutToken(await unrouted.admit(name), { ...unrouted, token: dashboardToken });
    const response = await proxyToApp({ ...unrouted, admit: admitRequest });
    if (response !== undefined) return { ...response, headers: { ...APP_HEADERS, ...response.headers } };
    const service = goMicroServiceOf(unrouted.path, namespace).slice(0, 200);
    const detail = service.endsWith(".")
      ? `the path names no web app: /NAME leads to the service ${namespace}.NAME`
      : `no web app ${service} is running with a public address`;
    throw new MuonError("not_found", detail, { id: "muon.web" });
  };
  const gateway = await openGateway({
    mesh: await line.mesh(),
    // Expose no service methods. This gateway only proxies the apps' own routes.
    expose: { allows: () => false },
    cors: origins,
    web: defineWeb({ handlers: [handler] }),
    clock,
    log,
  }, { hosts, corsFlag: "--web_cors" });
  const appHandlers = {
    origins,
    types: ["*"],
    preflights: true,
    fetch: (request, peer) => gateway.fetch(request, { peer }),
    upgrade: (request, peer) => gateway.upgrade(request, peer),
  } satisfies Omit<ServerSection, "matches">;
  const server = await serveGuarded(line, { ...options, ...appHandlers, addressFlag: "--web_apps_address" })
    .catch(async (error) => {
      await gateway[Symbol.asyncDispose]();
      throw error;
    });
  const { url } = server;
  return {
    url,
    section: {
      ...appHandlers,
      token,
      matches: ({ path }) =>
        APP_PATH.test(path) &&
        gateway.catalog.recordsOf(goMicroServiceOf(path.split("?", 1)[0]!, namespace)).length > 0,
      fetch: async (request, peer) =>
        isPageNavigation(request)
          ? redirect(request, url)
          : withSandboxPolicy(await appHandlers.fetch(request, peer)),
    },
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      await gateway[Symbol.asyncDispose]();
    },
  };
}

/**
 * Whether the request is a browser's navigation to a page. Also checks `Upgrade-Insecure-Requests`, because over plain
 * HTTP a browser sends `Sec-Fetch-*` only to loopback addresses.
 */
function isPageNavigation({ method, headers }: Request): boolean {
  return method === "GET" &&
    (headers.get("sec-fetch-mode") === "navigate" || headers.has("upgrade-insecure-requests"));
}

/** Redirects a browser to the same host name and path, on the port of the URL `to`. */
function redirect({ url, headers }: Request, to: string): Response {
  const { host, pathname, search } = new URL(url);
  const { hostname } = new URL(`http://${headers.get("host") ?? host}`);
  const targetUrl = Object.assign(new URL(to), { hostname, pathname, search });
  return new Response(null, {
    status: 307,
    headers: { location: targetUrl.href, "cache-control": "no-store" },
  });
}

/**
 * Adds the `sandbox` policy to a response. If a browser shows the response as a page, that page runs no script and has
 * no origin.
 */
function withSandboxPolicy({ body, status, headers: originalHeaders }: Response): Response {
  const headers = new Headers(originalHeaders);
  headers.append("content-security-policy", "sandbox");
  return new Response(body, { status, headers });
}

/**
 * Removes the dashboard's token from a request that is proxied to an app. Browsers send a host's cookies to all of its
 * ports.
 */
function withoutToken(
  forwarding: Passed,
  { request: { headers }, token }: Pick<Unrouted, "request"> & { readonly token: string | undefined },
): Passed {
  const remainingCookies = headers.get("cookie")?.split(/; */).filter((pair) => !pair.startsWith("muon_web_"))
    .join(
      "; ",
    );
  const hasDashboardToken = token !== undefined && headers.get("authorization")?.endsWith(` ${token}`);
  return {
    ...forwarding,
    without: [...forwarding.without, "cookie", ...hasDashboardToken ? ["authorization"] : []],
    added: { ...forwarding.added, ...remainingCookies && { cookie: remainingCookies } },
  };
}
