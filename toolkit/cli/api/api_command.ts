/**
 * The command that `muon api` and `runGateway` run.
 *
 * @module
 */

import { ErrorReports, REPORT_TIMEOUT } from "../../../runtime/base/log/error_reports.ts";
import { API_HANDOVER_VARIABLE } from "../../../runtime/base/system/under_dev.ts";
import { patternMatchesAnyRecord } from "../../../web/routing/exposure.ts";
import type { Gateway } from "../../../web/gateway/gateway.ts";
import type { Routes } from "../../../web/routing/routes.ts";
import type { CommandLine } from "../../process/command_line.ts";
import {
  type Command,
  defineCommand,
  type Io,
  listOf,
  refuseArguments,
  untilInterrupted,
} from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import { printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { API_FLAGS } from "./flags.ts";
import { serveApi, type ServeOptions } from "./serve.ts";
import { gatewayMessageLine } from "./dev_messages.ts";
import { checkSiteVariables } from "./site.ts";
import { shell } from "../../shell.ts";

/** How long running calls have to finish after Ctrl-C or SIGTERM, in ms. */
const DRAIN_TIMEOUT = 10_000;

/**
 * The options that `runGateway` passes in code instead of as flags. If `web` is set, the command has no flag
 * `--api_web`.
 */
export interface ApiCommandOptions extends Pick<ServeOptions, "web" | "withScope"> {
  /**
   * Called once the gateway listens. Returns the extra time that the process may need to shut down after the command
   * has ended, in ms.
   */
  readonly onStarted?: (commandLine: Pick<CommandLine, "log" | "system">) => number;
}

/** Returns the `muon api` command. */
export function apiCommand({ web, withScope, onStarted }: ApiCommandOptions = {}): Command {
  const { api_web: _, ...flagsWithoutWeb } = API_FLAGS;
  return defineCommand({
    summary: "Serves methods as a REST API to browsers, phones and partners",
    usage: "",
    words: [],
    examples: [
      "api",
      "api --api_web web.ts",
      "api --expose 'shop.*,!shop.payments' --api_expect shop.orders,shop.payments",
      "api --api_address 0.0.0.0:8080 --api_host api.example.com --api_auth keys:keys.txt --insecure",
    ],
    details:
      'It serves what methods declare, as @Method({ http: "GET /users/:id" }), and what --expose names.\n' +
      "Beyond this machine it needs to know who calls, and under which names: --api_auth and --api_host.",
    flags: web === undefined ? API_FLAGS : flagsWithoutWeb as typeof API_FLAGS,
    serviceFlags: ["enable_tls", "insecure", "tls_client_ca_file", "overload_queue"],
    logLevel: "warn",
    serves: true,
    needs: "mesh",
    async run(io, commandLine) {
      refuseArguments("api", commandLine.words, (name) => shell`muon api --expose ${name}`);
      const { flags } = commandLine;
      const { platform } = commandLine.system;
      const isRunByDevCommand = platform.env(API_HANDOVER_VARIABLE) !== undefined;
      // `muon dev` ignores the gateway's variables, because they may hold production settings.
      if (!isRunByDevCommand) checkSiteVariables(platform);
      const { onError } = commandLine.options;
      await using errorReporter = onError &&
        new ErrorReports({ onError, log: commandLine.log }, commandLine.system.clock);
      await using apiServer = await serveApi({ ...commandLine, log: errorReporter?.log ?? commandLine.log }, {
        web,
        withScope,
        isReplacedByDev: isRunByDevCommand,
        recordRequest: isRunByDevCommand
          ? (request) => io.out(gatewayMessageLine({ state: "request", request }))
          : undefined,
      });
      const { gateway } = apiServer;
      const unmatchedPatterns = listOf(flags.expose).filter((pattern) =>
        !patternMatchesAnyRecord(pattern, gateway.catalog.records)
      );
      for (const pattern of unmatchedPatterns) {
        writeNote(io, `--expose ${pattern} matches nothing that is running now`, "muon list");
      }
      const missingServiceNames = listOf(flags.api_expect).filter((serviceName) =>
        gateway.catalog.recordsOf(serviceName).length === 0
      );
      for (const name of missingServiceNames) {
        writeNote(io, `--api_expect ${name} is not running yet, so unknown paths get 503`, "muon list");
      }
      const extraShutdownMs = (errorReporter === undefined ? 0 : REPORT_TIMEOUT) +
        (onStarted?.(commandLine) ?? 0);
      io.setExitTimeout?.(DRAIN_TIMEOUT + extraShutdownMs + 1_000);
      if (isRunByDevCommand) io.out(gatewayMessageLine({ state: "ready", paths: gateway.paths }));
      else printRoutes(io, { url: apiServer.url, gateway, isWaiting: missingServiceNames.length > 0 });
      await untilInterrupted(io).catch(() => {});
      await apiServer.drain(AbortSignal.timeout(DRAIN_TIMEOUT));
      throw io.signal.reason;
    },
  });
}

/** Prints the gateway's URL and the routes that it serves. */
function printRoutes(
  io: Io,
  { url, gateway: { routes, paths }, isWaiting: isWaitingForServices }: {
    readonly url: string;
    readonly gateway: Gateway;
    readonly isWaiting: boolean;
  },
): void {
  const routeLines = routeLinesOf(routes);
  if (io.json) return printJson(io, { url, routes: routeLines, paths });
  const { bold, dim } = styleOf(io);
  io.out(`muon api on ${bold(url)}\n`);
  if (routeLines.length === 0 && !isWaitingForServices) {
    io.out(
      '  No method is served yet. Give one a route, as @Method({ http: "GET /users/:id" }),\n' +
        "  or name what to serve:  muon api --expose SERVICE\n",
    );
  }
  const pathWidth = Math.max(...routeLines.map(({ path }) => path.length));
  for (
    const { method, path, service: serviceName, methods, stream: isStream, by: exposureNote } of routeLines
  ) {
    const routeNotesText = [isStream ? "stream" : "", exposureNote].filter((note) => note !== "").join("  ");
    io.out(
      `  ${method.padEnd(7)}${sanitize(path).padEnd(pathWidth)}  ${sanitize(serviceName)} ${
        sanitize(methods.join(" "))
      }${routeNotesText === "" ? "" : `  ${dim(routeNotesText)}`}\n`,
    );
  }
  const printedRoutes = routeLines.flatMap(({ method, path, methods }) =>
    methods.map((methodName) => `${method} ${path.replace("…", methodName)}`)
  );
  for (const unprintedRoute of paths.filter((path) => !printedRoutes.includes(path))) {
    io.out(`  ${dim(sanitize(unprintedRoute.replace(/^\w+ /, (method) => method.padEnd(7))))}\n`);
  }
}

interface RouteTableRow {
  readonly method: string;
  readonly path: string;
  readonly service: string;
  readonly methods: readonly string[];
  readonly stream: boolean;
  readonly by: string;
}

/**
 * Returns the lines of the route table: one for each declared route, and one for each service whose methods are exposed
 * by name.
 */
function routeLinesOf({ methods, conflicts }: Routes): readonly RouteTableRow[] {
  const servedMethods = methods.filter((method) => !conflicts.some(({ second }) => second === method));
  const declaredRouteLines = servedMethods.flatMap((
    { route, service: serviceName, member: methodName, streams: isStream },
  ): readonly RouteTableRow[] =>
    route === undefined ? [] : [{
      method: route.method,
      path: route.path,
      service: serviceName,
      methods: [methodName],
      stream: isStream,
      by: "",
    }]
  );
  const exposedMethodsByService = Map.groupBy(
    methods.filter(({ route }) => route === undefined),
    ({ service: serviceName }) => serviceName,
  );
  return [
    ...declaredRouteLines,
    ...[...exposedMethodsByService].map(([serviceName, serviceMethods]): RouteTableRow => ({
      method: "POST",
      path: `/${serviceName}/…`,
      service: serviceName,
      methods: serviceMethods.map(({ member: methodName }) => methodName),
      stream: false,
      by: "by --expose",
    })),
  ];
}
