/**
 * Configures the gateway from its flags and runs it, for `muon api` and `muon dev`.
 *
 * @module
 */

import { isLoopback, parseAddress } from "../../../runtime/base/system/host_port.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { Mesh } from "../../../mod.ts";
import type { Clock } from "../../../plugin.ts";
import { type Limits, limitsOf } from "../../../runtime/base/model/policy.ts";
import type { RecordedRequest } from "../../../runtime/base/model/span.ts";
import type { Web } from "../../../runtime/service/web.ts";
import { checkNativeServer } from "../../../runtime/base/http/native_server.ts";
import { createScopeRunner, scoped, type WithScope } from "../../../runtime/base/system/scopes.ts";
import { RequestRecorder } from "../../../runtime/tracing/requests.ts";
import { debuggerTimeoutOf } from "../../../runtime/base/system/under_dev.ts";
import { exposureOf } from "../../../web/routing/exposure.ts";
import { type Gateway, openGateway } from "../../../web/gateway/gateway.ts";
import { rpc } from "../../../web/handlers/rpc.ts";
import { seedPaths } from "../../../web/handlers/go_micro_paths.ts";
import { createRouteNamer } from "../../../web/gateway/route_name.ts";
import { parseOrigin } from "../../../runtime/base/http/cors.ts";
import { type GuardedServer, serveGuarded } from "../../serving/guarded_server.ts";
import { openOps } from "../../serving/ops.ts";
import { createApiAuthorizer } from "../internal/auth_flags.ts";
import { checked, type COMMON_FLAGS, listOf, wrongUse } from "../command.ts";
import { type GatewayHandler, withPaths } from "../../../web/routing/handler.ts";
import { serverNeedsOf, webOptionsOf } from "../../../web/site/define.ts";
import type { API_FLAGS } from "./flags.ts";
import { defaultSite, hostNamesOf } from "./site.ts";
import { loadWeb } from "./web_file.ts";

/** The parsed command line of a command that has the gateway's flags. */
export type ApiCommandLine = CommandLine<typeof API_FLAGS & typeof COMMON_FLAGS>;

/** Options of {@link serveApi}. */
export interface ServeOptions {
  /** The settings of the gateway. @default {the flags of the command line} */
  readonly flags?: ApiCommandLine["flags"];
  /** The site. @default {that of `--api_web`, else the default site} */
  readonly web?: Web | undefined;
  /** Gives each request an async context of its own. @default {none} */
  readonly withScope?: WithScope | undefined;
  /** Whether the gateway is only for this machine, and refuses what comes through a proxy. @default {false} */
  readonly isPrivate?: boolean;
  /** Whether `muon dev` replaces this process at its stop, so that clients get more time to move. @default {false} */
  readonly isReplacedByDev?: boolean;
  /** Called with each handled request, so that the dashboard can show it. @default {nothing is recorded} */
  readonly recordRequest?: ((request: RecordedRequest) => void) | undefined;
}

/** A gateway together with its listening server. Disposing this object closes both. */
export interface ApiServer extends GuardedServer {
  readonly gateway: Gateway;
}

/**
 * Starts a gateway, and listens.
 *
 * @throws {CommandError} If a flag is wrong.
 */
export async function serveApi(commandLine: ApiCommandLine, options: ServeOptions = {}): Promise<ApiServer> {
  const openedResources: AsyncDisposable[] = [];
  const close = async (): Promise<void> => {
    for (const resource of openedResources.splice(0).reverse()) await resource[Symbol.asyncDispose]();
  };
  try {
    return { ...await startGateway(commandLine, options, openedResources), [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

async function startGateway(
  commandLine: ApiCommandLine,
  {
    flags = commandLine.flags,
    web: webDefinitionFromCode,
    withScope,
    isPrivate = false,
    isReplacedByDev = false,
    recordRequest,
  }: ServeOptions,
  openedResources: AsyncDisposable[],
): Promise<Pick<ApiServer, "url" | "drain" | "gateway">> {
  const { options: { tls }, system: { clock, platform } } = commandLine;
  const { api_address: address, api_trusted_proxies: trustedProxyCount } = flags;
  const { hostname } = await checked(
    () => parseAddress(address, "--api_address"),
    "--api_address 127.0.0.1:8080",
  );
  if (!isLoopback(hostname) && flags.api_auth === undefined && tls?.clientCa === undefined) {
    throw wrongUse(
      `Will not listen on ${address} without knowing who calls: everyone on that network could call`,
      "--api_auth keys:FILE, an issuer's URL or the name of a service; or --api_auth none if everyone may call",
    );
  }
  if (trustedProxyCount !== undefined && !(Number.isInteger(trustedProxyCount) && trustedProxyCount >= 0)) {
    throw wrongUse(
      `--api_trusted_proxies must be a whole number: current value is ${trustedProxyCount}`,
      "muon help api",
    );
  }
  const configuredLimits = { ...commandLine.options.limits, ...parseNumberAssignments(flags.api_limits) };
  const limits = await checked(
    () => limitsOf(configuredLimits),
    "--api_limits maxFields=1000,bodyTimeout=30000",
  );
  const mesh: Mesh = await commandLine.mesh({
    limits: meshLimitsFor(limits, commandLine.options.limits),
    ...(flags.api_routed && { callInterceptors: [(await import("../../../os/mod.ts")).routed] }),
  });
  const webDefinition = flags.api_web === undefined
    ? webDefinitionFromCode
    : await loadWeb(flags.api_web, platform);
  const web = webDefinition ?? defaultSite();
  const siteOptions = await checked(() => webOptionsOf(web), "export default defineWeb({ … })");
  const hostsOfFlag = hostNamesOf(flags.api_host);
  if (!isLoopback(hostname) && hostsOfFlag.length === 0 && siteOptions.hosts === undefined) {
    throw wrongUse(
      `Will not listen on ${address} without host names: every request for your domain would get 403`,
      "--api_host shop.example, or the IP address that clients use; or hosts in the site of --api_web",
    );
  }
  const hosts = [
    ...hostsOfFlag,
    ...siteOptions.hosts ?? [],
    ...isLoopback(hostname) ? [] : [platform.hostname],
  ];
  const exposePatterns = flags.expose ?? siteOptions.expose;
  const corsOrigins = await checked(
    () => listOf(flags.api_cors).map((origin) => parseOrigin(origin, "--api_cors")),
    "muon help api",
  );
  const handlers: GatewayHandler[] = flags.enable_rpc ? [rpc] : [];
  const { api_handler: handlerName, api_namespace: namespace, api_topics: topicPatternsText } = flags;
  const goMicroHandlers = await handlersForName(handlerName, {
    mesh,
    clock,
    namespace,
    topics: topicPatternsText,
    expose: exposePatterns,
    line: commandLine,
  });
  handlers.push(
    ...goMicroHandlers.map((handler) => withPaths([`ALL /* (--api_handler ${handlerName})`], handler)),
  );
  const requestRecorder = recordRequest && new RequestRecorder(commandLine.system, recordRequest);
  const gateway = await checked(
    async () =>
      await openGateway({
        web,
        mesh,
        expose: exposePatterns ?? "",
        expect: listOf(flags.api_expect),
        authorize: await createApiAuthorizer(commandLine, mesh),
        cors: corsOrigins,
        rate: flags.api_rate,
        limits,
        trustedProxies: trustedProxyCount,
        details: flags.api_details,
        overloadQueue: commandLine.options.overloadQueue,
        clock,
        handlers,
        log: commandLine.log,
      }, {
        hosts,
        corsFlag: webDefinition === undefined ? "--api_cors" : undefined,
        hasProbe: true,
        webTimeout: commandLine.flags.timeout ?? siteOptions.timeout ?? debuggerTimeoutOf(platform),
        auth: flags.api_auth,
        requests: requestRecorder,
      }),
    "muon help api",
  );
  openedResources.push(gateway);
  const usesProxyHandler = ["http", "proxy", "web"].includes(handlerName);
  const siteServerRequirements = serverNeedsOf(siteOptions);
  if (siteServerRequirements.native !== undefined) {
    const isEnabledByFeatureLabel = {
      [`--api_handler ${handlerName}`]: usesProxyHandler,
      "client certificates (--tls_client_ca_file)": tls?.clientCa !== undefined &&
        commandLine.tlsEnabled !== false,
    };
    checkNativeServer(siteServerRequirements.native, {
      runtime: platform.runtime,
      limits: configuredLimits,
      others: isEnabledByFeatureLabel,
    });
  }
  // Use `here`, so that the scope opens inside the request's own async context, which may hold the span of a tracer.
  const runInScope = withScope && createScopeRunner(withScope, { platform, log: commandLine.log }).here;
  const routeNameOf = createRouteNamer(gateway, {
    proxies: usesProxyHandler,
    namespace,
    app: siteOptions.app,
    prefix: siteOptions.prefix,
  });
  const opsEndpoints = await openOps(commandLine, { mesh, routeOf: routeNameOf });
  openedResources.push(opsEndpoints);
  const server = await serveGuarded(commandLine, {
    name: "api",
    door: webDefinition === undefined ? "gateway" : "web",
    address,
    hosts,
    servesAnyHost: siteOptions.hosts?.includes("*"),
    origins: corsOrigins,
    // Accept every content type here, because each handler decides which types it reads.
    types: ["*"],
    limits,
    authFlag: isPrivate ? null : "--api_auth",
    authenticates: !isPrivate && flags.api_auth !== undefined,
    fetch: scoped(runInScope, gateway.respond),
    // Leave out the lightweight `answer` path if a proxy handler is used: a proxy needs the real URL of a `Request`,
    // and its `Response` gets all headers of the guard.
    ...!usesProxyHandler && { answer: scoped(runInScope, gateway.answer) },
    upgrade: scoped(runInScope, gateway.upgrade),
    ...siteServerRequirements,
    isReady: () => gateway.isReady(),
    onRefusal: (request, response) =>
      void requestRecorder?.around(
        request,
        { peer: { address: "" }, statusOf: () => response.status },
        async () => ({ error: await response.clone().json().catch(() => undefined) }),
      ),
    ops: opsEndpoints,
  });
  openedResources.push(server);
  const drain = async (signal: AbortSignal): Promise<void> => {
    await server.handOver?.(signal, !isReplacedByDev);
    await Promise.all([gateway.drain(signal), server.drain(signal)]);
    // Drain the gateway again, because the last requests may have started calls or left background work.
    await gateway.drain(signal);
  };
  return { url: server.url, gateway, drain };
}

/**
 * Returns the limits for the mesh, raised where needed so that every request that the gateway accepts can be forwarded.
 * Lower request limits are ignored, because they must not restrict the responses and schemas of services.
 */
function meshLimitsFor(requestLimits: Limits, meshLimitOptions: Partial<Limits> | undefined): Limits {
  const configuredLimits = limitsOf(meshLimitOptions);
  const largerLimitOf = (name: "maxMessage" | "maxMetadata" | "maxDepth") =>
    Math.max(configuredLimits[name], requestLimits[name]);
  return {
    ...configuredLimits,
    maxMessage: largerLimitOf("maxMessage"),
    maxMetadata: largerLimitOf("maxMetadata"),
    maxDepth: largerLimitOf("maxDepth"),
  };
}

/** Parses a list such as `a=1,b=2`. A value that is not a number stays a string, so that the error message can show it. */
function parseNumberAssignments(assignmentsText: string | undefined): Readonly<Record<string, unknown>> {
  return Object.fromEntries(
    listOf(assignmentsText).map((assignmentText) => {
      const [name = "", value = ""] = assignmentText.split("=");
      return [name, Number(value) || value];
    }),
  );
}

/** Returns the Go Micro handlers that a value of `--api_handler` selects. */
async function handlersForName(
  handlerName: string,
  { mesh, clock, namespace, topics: topicPatternsText, expose: exposePatterns, line: { options, log } }: {
    readonly line: Pick<CommandLine, "options" | "log">;
    readonly mesh: Mesh;
    readonly clock: Clock;
    readonly namespace: string | undefined;
    readonly topics: string | undefined;
    readonly expose: string | undefined;
  },
): Promise<readonly GatewayHandler[]> {
  switch (handlerName) {
    case "rpc":
      return namespace === undefined ? [] : [seedPaths(namespace)];
    case "event": {
      if (topicPatternsText === undefined) {
        throw wrongUse("Which topics may requests publish to?", "--api_topics 'webhooks,user.*'");
      }
      const { events } = await import("../../../web/handlers/events.ts");
      return [events({ mesh, clock, namespace, topics: listOf(topicPatternsText) })];
    }
    case "http":
    case "proxy":
    case "web": {
      const { proxy } = await import("../../../web/handlers/proxy.ts");
      return [
        proxy({
          exposure: exposureOf(exposePatterns),
          namespace,
          strip: handlerName === "web",
          ca: options.tls?.ca,
          log,
        }),
      ];
    }
    case "api": {
      const { seedApi } = await import("../../../web/handlers/go_micro_api.ts");
      return [seedApi(namespace ?? "go.micro.api")];
    }
    default:
      throw wrongUse(
        `--api_handler must be rpc, event, http, proxy, web or api: current value is ${
          JSON.stringify(handlerName)
        }`,
        "muon help api",
      );
  }
}
