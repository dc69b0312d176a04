/**
 * The command that `muon api` and `runGateway` run.
 *
 * @module
 */

import { ErrorReports, REPORT_TIMEOUT } from "../../../runtime/system/error_reports.ts";
import { matchesAny } from "../../../web/routing/exposure.ts";
import type { ListedGateway } from "../../../web/gateway/gateway.ts";
import type { Routes } from "../../../web/routing/routes.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { type Command, defineCommand, interrupted, type Io, listOf, wrongUse } from "../command.ts";
import { writeNote } from "../errors.ts";
import { jsonLine } from "../view/json.ts";
import { clean, styleOf } from "../view/style.ts";
import { API_FLAGS } from "./flags.ts";
import { serveApi, type ServeOptions } from "./serve.ts";
import { HANDOVER, newsLine, WITH_REQUESTS } from "./handover.ts";

/** How long running calls have to finish after Ctrl-C or SIGTERM, in ms. */
const DRAIN = 10_000;

/** What `runGateway` passes in code. With `web`, the command has no flag `--api_web`. */
export interface ApiCode extends Pick<ServeOptions, "web" | "withScope"> {
  /** Called once the gateway listens. Returns how long the process may need after the command, in ms. */
  readonly started?: (line: Pick<CommandLine, "log" | "system">) => number;
}

/** Returns the command. */
export function apiCommand({ web, withScope, started }: ApiCode = {}): Command {
  const { api_web: _, ...withoutSite } = API_FLAGS;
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
    flags: web === undefined ? API_FLAGS : withoutSite as typeof API_FLAGS,
    serviceFlags: ["enable_tls", "insecure", "tls_client_ca_file", "overload_queue"],
    logLevel: "warn",
    serves: true,
    needs: "mesh",
    async run(io, line) {
      const [extra] = line.words;
      if (extra !== undefined) {
        throw wrongUse(`api takes no name, and ${extra} was given`, `muon api --expose ${extra}`);
      }
      const { flags } = line;
      const handover = line.system.platform.env(HANDOVER);
      const isForDev = handover !== undefined;
      const claimPort = isForDev ? () => io.out(newsLine({ state: "loaded" })) : undefined;
      const { onError } = line.options;
      await using reports = onError && new ErrorReports({ onError, log: line.log }, line.system.clock);
      await using api = await serveApi({ ...line, log: reports?.log ?? line.log }, {
        web,
        withScope,
        claimPort,
        record: handover === WITH_REQUESTS
          ? (request) => io.out(newsLine({ state: "request", request }))
          : undefined,
      });
      const { gateway } = api;
      const unmatched = listOf(flags.expose).filter((pattern) =>
        !matchesAny(pattern, gateway.catalog.records)
      );
      for (const pattern of unmatched) {
        writeNote(io, `--expose ${pattern} matches nothing that is running now`, "muon list");
      }
      const awaited = listOf(flags.api_expect).filter((name) => gateway.catalog.recordsOf(name).length === 0);
      for (const name of awaited) {
        writeNote(io, `--api_expect ${name} is not running yet, so unknown paths get 503`, "muon list");
      }
      const afterDrain = (reports === undefined ? 0 : REPORT_TIMEOUT) + (started?.(line) ?? 0);
      io.endWithin?.(DRAIN + afterDrain + 1_000);
      if (isForDev) io.out(newsLine({ state: "ready", paths: gateway.paths }));
      else report(io, { url: api.url, gateway, isWaiting: awaited.length > 0 });
      await interrupted(io).catch(() => {});
      await api.drain(AbortSignal.timeout(DRAIN));
      throw io.signal.reason;
    },
  });
}

/** Prints where it listens, and what it serves. */
function report(
  io: Io,
  { url, gateway: { routes, paths }, isWaiting }: {
    readonly url: string;
    readonly gateway: ListedGateway;
    readonly isWaiting: boolean;
  },
): void {
  const lines = linesOf(routes);
  if (io.json) return io.out(`${jsonLine({ url, routes: lines, paths })}\n`);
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
  const shown = lines.flatMap(({ method, path, methods }) =>
    methods.map((one) => `${method} ${path.replace("…", one)}`)
  );
  for (const other of paths.filter((path) => !shown.includes(path))) {
    io.out(`  ${dim(clean(other.replace(/^\w+ /, (method) => method.padEnd(7))))}\n`);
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
