/** `muon api` */
import { type CommandLine, isLoopback, parseAddress } from "../../process/command_line.ts";
import type { Mesh } from "../../../mod.ts";
import type { Clock } from "../../../plugin.ts";
import { CALL_POLICY } from "../../../runtime/model/policy.ts";
import { isProvider } from "../../../runtime/model/policy_provider.ts";
import { exposureOf, matchesAny } from "../../inspect/exposure.ts";
import { createGateway, type Gateway } from "../../gateway/gateway.ts";
import type { GatewayHandler } from "../../gateway/handler.ts";
import { docsPage } from "../../gateway/handlers/docs_page.ts";
import { exposedMethods } from "../../gateway/handlers/exposed_methods.ts";
import { openApiHandler } from "../../gateway/handlers/openapi.ts";
import { rpc } from "../../gateway/handlers/rpc.ts";
import { seedPaths } from "../../gateway/handlers/seed_paths.ts";
import { staticFiles } from "../../gateway/handlers/static_files.ts";
import { routeNames } from "../../gateway/route_name.ts";
import type { Routes } from "../../gateway/routes.ts";
import { type Limits, limitsOf, parseOrigin } from "../../serving/rest.ts";
import { serveGuarded } from "../../serving/guarded_server.ts";
import { openOps, OPS_FLAGS } from "../../serving/ops.ts";
import { API_AUTH_FLAGS, apiAuthorize } from "../auth_flags.ts";
import { checked, defineCommand, interrupted, type Io, listOf, wrongUse } from "../command.ts";
import { writeNote } from "../errors.ts";
import { jsonLine } from "../view/json.ts";
import { clean, styleOf } from "../view/style.ts";

/** How long running calls have to finish after Ctrl-C or SIGTERM, in ms. */
const DRAIN = 10_000;

export default defineCommand({
  summary: "Serves methods as a REST API to browsers, phones and partners",
  usage: "",
  words: [],
  examples: [
    "api",
    "api --expose 'shop.*,!shop.payments'",
    "api --api_address 0.0.0.0:8080 --api_host api.example.com --api_auth keys:keys.txt --insecure",
  ],
  details:
    'It serves what methods declare, as @Method({ http: "GET /users/:id" }), and what --expose names.\n' +
    "Beyond this machine it needs to know who calls: --api_auth.",
  flags: {
    expose: {
      type: "string",
      help: "Methods to serve besides those with http: shop.*, !shop.payments, shop.orders.place",
    },
    api_expect: {
      type: "string",
      help: "Services that will run, separated by commas: until then, unknown paths get 503, not 404",
    },
    api_address: { type: "string", help: "host:port to listen on", default: "127.0.0.1:8080" },
    api_host: { type: "string", help: "Names by which clients reach it, separated by commas" },
    ...API_AUTH_FLAGS,
    api_cors: { type: "string", help: "Origins whose pages may call, separated by commas" },
    api_static: { type: "string", help: "Folder of files that everyone may read, such as a web application" },
    api_static_fallback: { type: "string", help: "Page in that folder for paths without a file: index.html" },
    api_rate: { type: "string", help: "Requests that each client may send: 50/s, 300/m or 1000/h" },
    api_limits: { type: "string", help: "Limits for requests: maxMessage=16777216,bodyTimeout=30000" },
    api_routed: { type: "boolean", help: "Apply the routes and load weights in the store of --kv" },
    api_trusted_proxies: {
      type: "number",
      help: "Number of proxies in front, to know the client's address",
      default: 0,
    },
    api_details: { type: "boolean", help: "Send the text of internal errors, too" },
    api_handler: {
      type: "string",
      help: "What serves other paths, as in Go Micro: rpc, event, http, proxy, web or api",
      default: "rpc",
    },
    api_topics: { type: "string", help: "Topics that requests may publish to (with --api_handler event)" },
    api_namespace: {
      type: "string",
      help: "Call /greeter/say/hello as Say.Hello of NAMESPACE.greeter, as Go Micro does",
    },
    enable_rpc: { type: "boolean", help: "Serve Go Micro's POST /rpc" },
    ...OPS_FLAGS,
  },
  serviceFlags: ["enable_tls", "insecure", "tls_client_ca_file"],
  logLevel: "warn",
  serves: true,
  needs: "mesh",
  async run(io, line) {
    const [extra] = line.words;
    if (extra !== undefined) {
      throw wrongUse(`api takes no name, and ${extra} was given`, `muon api --expose ${extra}`);
    }
    const { flags, options: { tls, policy }, system: { clock } } = line;
    const { api_address: address, api_trusted_proxies: trustedProxies } = flags;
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
    if (!(Number.isInteger(trustedProxies) && trustedProxies >= 0)) {
      throw wrongUse(
        `--api_trusted_proxies must be a whole number: current value is ${trustedProxies}`,
        "muon help api",
      );
    }
    const limits = await checked(
      () => limitsOf({ ...line.options.limits, ...numbersIn(flags.api_limits) }),
      "--api_limits maxFields=1000,bodyTimeout=30000",
    );
    const mesh: Mesh = await line.mesh({
      limits: meshLimits(limits, line.options.limits),
      ...(flags.api_routed && { callInterceptors: [(await import("../../../os/mod.ts")).routed] }),
    });
    const hosts = listOf(flags.api_host);
    const origins = await checked(
      () => listOf(flags.api_cors).map((origin) => parseOrigin(origin, "--api_cors")),
      "muon help api",
    );
    const { files, fallback } = await checked(
      () => staticHandlers(flags.api_static, flags.api_static_fallback),
      "--api_static dist --api_static_fallback index.html",
    );
    const handlers: GatewayHandler[] = [
      exposedMethods,
      ...files,
      openApiHandler({ auth: line.flags.api_auth }),
      docsPage,
    ];
    if (flags.enable_rpc) handlers.unshift(rpc);
    const { api_handler: name, api_namespace: namespace, api_topics: topics } = flags;
    handlers.push(
      ...await handlerNamed(name, { mesh, clock, namespace, topics, expose: flags.expose, line }),
      ...fallback,
    );
    await using gateway = await checked(async () =>
      await createGateway({
        mesh,
        expose: flags.expose ?? "",
        expect: listOf(flags.api_expect),
        authorize: await apiAuthorize(line, mesh),
        // Pages of its own names are its own.
        cors: [...origins, ...hosts.flatMap((host) => [`https://${host}`, `http://${host}`])],
        rate: flags.api_rate,
        limits,
        defaultTimeout: isProvider(policy) ? undefined : policy?.timeout ?? CALL_POLICY.timeout,
        trustedProxies,
        details: flags.api_details,
        clock,
        handlers,
        log: line.log,
      }), "muon help api");
    const proxies = ["http", "proxy", "web"].includes(name);
    await using ops = await openOps(line, { mesh, routeOf: routeNames(gateway, { proxies, namespace }) });
    await using server = await serveGuarded(line, {
      name: "api",
      address,
      hosts,
      origins,
      // Each handler says which types it reads.
      types: ["*"],
      limits,
      authFlag: "--api_auth",
      authenticates: flags.api_auth !== undefined,
      fetch: (request, peer) => gateway.fetch(request, { peer }),
      // A `Request` has the real URL, and its `Response` gets all headers of the guard.
      ...(proxies
        ? { upgrade: (request, peer) => gateway.upgrade(request, peer) }
        : { answer: (request, peer) => gateway.answer(request, peer) }),
      sockets: gateway,
      ops,
    });
    const unmatched = listOf(flags.expose).filter((pattern) => !matchesAny(pattern, gateway.catalog.records));
    for (const pattern of unmatched) {
      writeNote(io, `--expose ${pattern} matches nothing that is running now`, "muon list");
    }
    const awaited = listOf(flags.api_expect).filter((name) => gateway.catalog.recordsOf(name).length === 0);
    for (const name of awaited) {
      writeNote(io, `--api_expect ${name} is not running yet, so unknown paths get 503`, "muon list");
    }
    io.endWithin?.(DRAIN + 1_000);
    report(io, { url: server.url, gateway, isWaiting: awaited.length > 0 });
    await interrupted(io).catch(() => {});
    const signal = AbortSignal.timeout(DRAIN);
    await Promise.all([gateway.drain(signal), server.drain(signal)]);
    throw io.signal.reason;
  },
});

/** A file wins over muon's own pages, but the fallback gets only what no other handler serves. */
function staticHandlers(
  folder: string | undefined,
  fallback: string | undefined,
): Readonly<Record<"files" | "fallback", readonly GatewayHandler[]>> {
  if (folder === undefined) {
    if (fallback !== undefined) throw new TypeError("--api_static_fallback needs the folder of --api_static");
    return { files: [], fallback: [] };
  }
  return {
    files: [staticFiles(folder)],
    fallback: fallback === undefined ? [] : [staticFiles(folder, { fallback })],
  };
}

/** What requests may have must pass the mesh. Lower limits are not for the responses and schemas of services. */
function meshLimits(requests: Limits, given: Partial<Limits> | undefined): Limits {
  const own = limitsOf(given);
  const most = (name: "maxMessage" | "maxMetadata" | "maxDepth") => Math.max(own[name], requests[name]);
  return {
    ...own,
    maxMessage: most("maxMessage"),
    maxMetadata: most("maxMetadata"),
    maxDepth: most("maxDepth"),
  };
}

/** Reads `a=1,b=2`. A value that is no number stays a text, for the error. */
function numbersIn(list: string | undefined): Readonly<Record<string, unknown>> {
  return Object.fromEntries(
    listOf(list).map((pair) => {
      const [name = "", value = ""] = pair.split("=");
      return [name, Number(value) || value];
    }),
  );
}

/** Go Micro's handlers, by the names of `--api_handler`. */
async function handlerNamed(
  name: string,
  { mesh, clock, namespace, topics, expose, line: { options, log } }: {
    readonly line: Pick<CommandLine, "options" | "log">;
    readonly mesh: Mesh;
    readonly clock: Clock;
    readonly namespace: string | undefined;
    readonly topics: string | undefined;
    readonly expose: string | undefined;
  },
): Promise<readonly GatewayHandler[]> {
  switch (name) {
    case "rpc":
      return namespace === undefined ? [] : [seedPaths(namespace)];
    case "event": {
      if (topics === undefined) {
        throw wrongUse("Which topics may requests publish to?", "--api_topics 'webhooks,user.*'");
      }
      const { events } = await import("../../gateway/handlers/events.ts");
      return [events({ mesh, clock, namespace, topics: listOf(topics) })];
    }
    case "http":
    case "proxy":
    case "web": {
      const { proxy } = await import("../../gateway/handlers/proxy.ts");
      return [
        proxy({ exposure: exposureOf(expose), namespace, strip: name === "web", ca: options.tls?.ca, log }),
      ];
    }
    case "api": {
      const { seedApi } = await import("../../gateway/handlers/seed_api.ts");
      return [seedApi(namespace ?? "go.micro.api")];
    }
    default:
      throw wrongUse(
        `--api_handler must be rpc, event, http, proxy, web or api: current value is ${JSON.stringify(name)}`,
        "muon help api",
      );
  }
}

/** Prints where it listens, and what it serves. */
function report(
  io: Io,
  { url, gateway: { routes }, isWaiting }: {
    readonly url: string;
    readonly gateway: Gateway;
    readonly isWaiting: boolean;
  },
): void {
  const lines = linesOf(routes);
  if (io.json) return io.out(`${jsonLine({ url, routes: lines })}\n`);
  const { bold, dim } = styleOf(io);
  io.out(`muon api on ${bold(url)}\n`);
  if (lines.length === 0 && !isWaiting) {
    io.out(
      '  No method is served yet. Give one a route, as @Method({ http: "GET /users/:id" }),\n' +
        "  or name what to serve:  muon api --expose SERVICE\n",
    );
  }
  const width = Math.max(...lines.map(({ path }) => path.length));
  for (const { method, path, service, methods, stream, by } of lines) {
    const notes = [stream ? "stream" : "", by].filter((note) => note !== "").join("  ");
    io.out(
      `  ${method.padEnd(7)}${clean(path).padEnd(width)}  ${clean(service)} ${clean(methods.join(" "))}${
        notes === "" ? "" : `  ${dim(notes)}`
      }\n`,
    );
  }
}

interface Line {
  readonly method: string;
  readonly path: string;
  readonly service: string;
  readonly methods: readonly string[];
  readonly stream: boolean;
  readonly by: string;
}

/** One line for each route, and one for each service whose methods are served by their names. */
function linesOf({ methods, conflicts }: Routes): readonly Line[] {
  const served = methods.filter((method) => !conflicts.some(({ second }) => second === method));
  const routed = served.flatMap(({ route, service, member, streams }): readonly Line[] =>
    route === undefined
      ? []
      : [{ method: route.method, path: route.path, service, methods: [member], stream: streams, by: "" }]
  );
  const named = Map.groupBy(methods.filter(({ route }) => route === undefined), ({ service }) => service);
  return [
    ...routed,
    ...[...named].map(([service, some]): Line => ({
      method: "POST",
      path: `/${service}/…`,
      service,
      methods: some.map(({ member }) => member),
      stream: false,
      by: "by --expose",
    })),
  ];
}
