/**
 * Go Micro's web proxy: `/shop/cart` of `muon web` is `/cart` of the service `NAMESPACE.shop`.
 *
 * A page on the dashboard's origin could use the dashboard's API, and call every service. So the pages of apps get a port
 * of their own. The dashboard's port sends browsers there, and whatever else it passes on is sandboxed.
 *
 * @module
 */

import type { CommandLine } from "../process/command_line.ts";
import { openGateway } from "../../web/gateway/gateway.ts";
import type { GatewayHandler, Passed, Unrouted } from "../../web/routing/handler.ts";
import { proxy } from "../../web/handlers/proxy.ts";
import { seedService } from "../../web/handlers/seed_paths.ts";
import { exposureOf } from "../../web/routing/exposure.ts";
import type { GuardOptions } from "../serving/guard.ts";
import { type Section, serveGuarded } from "../serving/guarded_server.ts";
import type { Ops } from "../serving/ops.ts";
import { MuonError } from "../../mod.ts";

/** Options of {@link serveApps}. The names and the token are the dashboard's. */
export interface AppsOptions extends Pick<GuardOptions, "name" | "token"> {
  /** `host:port` for the pages of apps. */
  readonly address: string;
  /** Names by which browsers reach it. */
  readonly hosts: readonly string[];
  /** Begins the names of the apps' services. */
  readonly namespace: string;
  /** Origins whose pages may call the apps. */
  readonly origins: readonly string[];
  /** Counts the requests. */
  readonly ops: Ops;
}

/** The running proxy. Disposing it closes its port. */
export interface Apps extends AsyncDisposable {
  /** Where the pages of apps are. */
  readonly url: string;
  /** The paths of apps on the dashboard's port. */
  readonly section: Section;
}

/** A path whose first part can name an app. The dashboard's own have a dot, or are below `/-/` or `/packages/`. */
const APP_PATH = /^\/(?!packages\/)[a-zA-Z0-9][\w-]*(?:[/?]|$)/;

/** Headers of an app that sets none. Those of the dashboard would block its inline scripts and its forms. */
const APP_HEADERS = { "content-security-policy": "frame-ancestors 'self'", "referrer-policy": "same-origin" };

/** Opens the port for the pages of apps. */
export async function serveApps(line: CommandLine, options: AppsOptions): Promise<Apps> {
  const { namespace, origins, hosts, token } = options;
  const { log, system: { clock } } = line;
  const pass = proxy({ exposure: exposureOf("*"), namespace, strip: true, ca: line.options.tls?.ca, log });
  const handler: GatewayHandler = async (unrouted) => {
    const admit = async (name: string) => withoutToken(await unrouted.admit(name), { ...unrouted, token });
    const answer = await pass({ ...unrouted, admit });
    if (answer !== undefined) return { ...answer, headers: { ...APP_HEADERS, ...answer.headers } };
    const service = seedService(unrouted.path, namespace).slice(0, 200);
    const detail = service.endsWith(".")
      ? `the path names no web app: /NAME leads to the service ${namespace}.NAME`
      : `no web app ${service} is running with a public address`;
    throw new MuonError("not_found", detail, { id: "muon.web" });
  };
  const gateway = await openGateway({
    mesh: await line.mesh(),
    // No methods: only the apps' own routes.
    expose: { allows: () => false },
    cors: origins,
    corsFlag: "--web_cors",
    handlers: [handler],
    clock,
    log,
  }, { hosts });
  const served = {
    origins,
    types: ["*"],
    preflights: true,
    fetch: (request, peer) => gateway.fetch(request, { peer }),
    upgrade: (request, peer) => gateway.upgrade(request, peer),
  } satisfies Omit<Section, "matches">;
  const server = await serveGuarded(line, { ...options, ...served, addressFlag: "--web_apps_address" })
    .catch(async (error) => {
      await gateway[Symbol.asyncDispose]();
      throw error;
    });
  const { url } = server;
  return {
    url,
    section: {
      ...served,
      matches: ({ path }) =>
        APP_PATH.test(path) &&
        gateway.catalog.recordsOf(seedService(path.split("?", 1)[0]!, namespace)).length > 0,
      fetch: async (request, peer) =>
        opensPage(request) ? redirect(request, url) : sandboxed(await served.fetch(request, peer)),
    },
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      await gateway[Symbol.asyncDispose]();
    },
  };
}

/** Whether a browser opens a page. Over plain HTTP beyond loopback, it sends no `Sec-Fetch-*`. */
function opensPage({ method, headers }: Request): boolean {
  return method === "GET" &&
    (headers.get("sec-fetch-mode") === "navigate" || headers.has("upgrade-insecure-requests"));
}

/** Sends a browser to the same name and path at the port of `to`. */
function redirect({ url, headers }: Request, to: string): Response {
  const { host, pathname, search } = new URL(url);
  const { hostname } = new URL(`http://${headers.get("host") ?? host}`);
  const target = Object.assign(new URL(to), { hostname, pathname, search });
  return new Response(null, { status: 307, headers: { location: target.href, "cache-control": "no-store" } });
}

/** If a browser shows this response after all, it runs no script, and has no origin. */
function sandboxed({ body, status, headers: given }: Response): Response {
  const headers = new Headers(given);
  headers.append("content-security-policy", "sandbox");
  return new Response(body, { status, headers });
}

/** Keeps the dashboard's token from the app. Browsers send the cookies of a host to all its ports. */
function withoutToken(
  passed: Passed,
  { request: { headers }, token }: Pick<Unrouted, "request"> & { readonly token: string | undefined },
): Passed {
  const cookie = headers.get("cookie")?.split(/; */).filter((one) => !one.startsWith("muon_web_")).join("; ");
  const isToken = token !== undefined && headers.get("authorization")?.endsWith(` ${token}`);
  return {
    ...passed,
    without: [...passed.without, "cookie", ...isToken ? ["authorization"] : []],
    added: { ...passed.added, ...cookie && { cookie } },
  };
}
