/**
 * The command that `muon api` and `runGateway` run.
 *
 * @module
 */

import { ErrorReports, REPORT_TIMEOUT } from "../../../runtime/system/error_reports.ts";
import { patternMatchesAnyRecord } from "../../../web/routing/exposure.ts";
import type { ListedGateway } from "../../../web/gateway/gateway.ts";
import type { Routes } from "../../../web/routing/routes.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { type Command, defineCommand, type Io, listOf, untilInterrupted, wrongUse } from "../command.ts";
import { writeNote } from "../errors.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { API_FLAGS } from "./flags.ts";
import { serveApi, type ServeOptions } from "./serve.ts";
import { API_HANDOVER_VARIABLE, gatewayMessageLine, HANDOVER_WITH_REQUESTS } from "./handover.ts";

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
  readonly started?: (line: Pick<CommandLine, "log" | "system">) => number;
}

/** Returns the `muon api` command. */
export function apiCommand({ web, withScope, started: onStarted }: ApiCommandOptions = {}): Command {
  const { api_web: _, ...flagsWithoutWeb } = API_FLAGS;
  return defineCommand({
    summary: "Serves methods as a REST API to browsers, phones and partners",
    usage: "",
    words: [],
    examples: [
      "api",
      "api --api_web web.ts",
      "api --expose 'shop.*,!shop.payments'",
      "api --api_address 0.0.0.0:8080 --api_host api.example.com --api_auth keys:keys.txt --insecure",
    ],
    details:
      'It serves what methods declare, as @Method({ http: "GET /users/:id" }), and what --expose names.\n' +
      "Beyond this machine it needs to know who calls: --api_auth.",
    flags: web === undefined ? API_FLAGS : flagsWithoutWeb as typeof API_FLAGS,
    serviceFlags: ["enable_tls", "insecure", "tls_client_ca_file", "overload_queue"],
    logLevel: "warn",
    serves: true,
    needs: "mesh",
    async run(io, line) {
      const [unexpectedWord] = line.words;
      if (unexpectedWord !== undefined) {
        throw wrongUse(
          `api takes no name, and ${unexpectedWord} was given`,
          `muon api --expose ${unexpectedWord}`,
        );
      }
      const { flags } = line;
      const handoverVariable = line.system.platform.env(API_HANDOVER_VARIABLE);
      const isForDev = handoverVariable !== undefined;
      const claimPort = isForDev ? () => io.out(gatewayMessageLine({ state: "loaded" })) : undefined;
      const { onError } = line.options;
      await using errorReporter = onError && new ErrorReports({ onError, log: line.log }, line.system.clock);
      await using api = await serveApi({ ...line, log: errorReporter?.log ?? line.log }, {
        web,
        withScope,
        claimPort,
        record: handoverVariable === HANDOVER_WITH_REQUESTS
          ? (request) => io.out(gatewayMessageLine({ state: "request", request }))
          : undefined,
      });
      const { gateway } = api;
      const unmatchedPatterns = listOf(flags.expose).filter((pattern) =>
        !patternMatchesAnyRecord(pattern, gateway.catalog.records)
      );
      for (const pattern of unmatchedPatterns) {
        writeNote(io, `--expose ${pattern} matches nothing that is running now`, "muon list");
      }
      const missingServices = listOf(flags.api_expect).filter((name) =>
        gateway.catalog.recordsOf(name).length === 0
      );
      for (const name of missingServices) {
        writeNote(io, `--api_expect ${name} is not running yet, so unknown paths get 503`, "muon list");
      }
      const timeAfterDrain = (errorReporter === undefined ? 0 : REPORT_TIMEOUT) + (onStarted?.(line) ?? 0);
      io.endWithin?.(DRAIN_TIMEOUT + timeAfterDrain + 1_000);
      if (isForDev) io.out(gatewayMessageLine({ state: "ready", paths: gateway.paths }));
      else printRoutes(io, { url: api.url, gateway, isWaiting: missingServices.length > 0 });
      await untilInterrupted(io).catch(() => {});
      await api.drain(AbortSignal.timeout(DRAIN_TIMEOUT));
      throw io.signal.reason;
    },
  });
}

/** Prints the gateway's URL and the routes that it serves. */
function printRoutes(
  io: Io,
  { url, gateway: { routes, paths }, isWaiting }: {
    readonly url: string;
    readonly gateway: ListedGateway;
    readonly isWaiting: boolean;
  },
): void {
  const routeLines = routeLinesOf(routes);
  if (io.json) return io.out(`${jsonLine({ url, routes: routeLines, paths })}\n`);
  const { bold, dim } = styleOf(io);
  io.out(`muon api on ${bold(url)}\n`);
  if (routeLines.length === 0 && !isWaiting) {
    io.out(
      '  No method is served yet. Give one a route, as @Method({ http: "GET /users/:id" }),\n' +
        "  or name what to serve:  muon api --expose SERVICE\n",
    );
  }
  const pathWidth = Math.max(...routeLines.map(({ path }) => path.length));
  for (const { method, path, service, methods, stream, by } of routeLines) {
    const notesText = [stream ? "stream" : "", by].filter((note) => note !== "").join("  ");
    io.out(
      `  ${method.padEnd(7)}${sanitize(path).padEnd(pathWidth)}  ${sanitize(service)} ${
        sanitize(methods.join(" "))
      }${notesText === "" ? "" : `  ${dim(notesText)}`}\n`,
    );
  }
  const printedPaths = routeLines.flatMap(({ method, path, methods }) =>
    methods.map((member) => `${method} ${path.replace("…", member)}`)
  );
  for (const otherPath of paths.filter((path) => !printedPaths.includes(path))) {
    io.out(`  ${dim(sanitize(otherPath.replace(/^\w+ /, (method) => method.padEnd(7))))}\n`);
  }
}

interface RouteLine {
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
function routeLinesOf({ methods, conflicts }: Routes): readonly RouteLine[] {
  const servedMethods = methods.filter((method) => !conflicts.some(({ second }) => second === method));
  const declaredRouteLines = servedMethods.flatMap((
    { route, service, member, streams },
  ): readonly RouteLine[] =>
    route === undefined
      ? []
      : [{ method: route.method, path: route.path, service, methods: [member], stream: streams, by: "" }]
  );
  const exposedByService = Map.groupBy(
    methods.filter(({ route }) => route === undefined),
    ({ service }) => service,
  );
  return [
    ...declaredRouteLines,
    ...[...exposedByService].map(([service, serviceMethods]): RouteLine => ({
      method: "POST",
      path: `/${service}/…`,
      service,
      methods: serviceMethods.map(({ member }) => member),
      stream: false,
      by: "by --expose",
    })),
  ];
}
