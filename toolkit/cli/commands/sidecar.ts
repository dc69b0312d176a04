/** `muon sidecar` */
import { SERVICE_DEFAULTS } from "../../../runtime/config/options.ts";
import { isLoopback, parseAddress } from "../../../runtime/base/system/host_port.ts";
import type { CommandLine } from "../../process/command_line.ts";
import { MuonError } from "../../../mod.ts";
import { routedIfStored } from "../../../os/router/for_tools.ts";
import { sleep } from "../../../plugin.ts";
import { parseOrigin } from "../../../runtime/base/http/cors.ts";
import { Catalog } from "../../../web/gateway/catalog.ts";
import { meshExposureOf } from "../../../web/gateway/mesh_exposure.ts";
import { exposureOf } from "../../../web/routing/exposure.ts";
import { checkListening, serveGuarded } from "../../serving/guarded_server.ts";
import { openOps, OPS_FLAGS } from "../../serving/ops.ts";
import { healthChanges } from "../../sidecar/health.ts";
import { startProgram } from "../../sidecar/program.ts";
import { ProgramNode } from "../../sidecar/program_node.ts";
import { SIDECAR_PATHS, SidecarServer } from "../../sidecar/server.ts";
import { PROGRAM_FLAGS, type ProgramSettings, readProgramSettings } from "../../sidecar/settings.ts";
import { authFlags, createCallerIdentifier } from "../internal/auth_flags.ts";
import { checked, defineCommand, type Io, listOf, untilInterrupted, wrongUse } from "../command.ts";
import { reportBug } from "../internal/errors.ts";
import { withoutOwnRecord } from "../own_record.ts";
import { jsonLine, printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { quoteForShell } from "../../shell.ts";

/**
 * The content types that requests may have. Forms are included because Python's `urllib` and `curl -d` label JSON as a
 * form. Binary types are included because `/broker` takes bytes.
 */
const ACCEPTED_CONTENT_TYPES = [
  "application/json",
  "application/x-www-form-urlencoded",
  "application/octet-stream",
  "application/protobuf",
];

export default defineCommand({
  summary: "Makes a program in any language a service, and lets it call and publish over HTTP",
  usage: "[-- PROGRAM…]",
  words: [],
  examples: [
    "sidecar --server_name ml.scorer -- python app.py",
    "sidecar --server_name ml.scorer --server_address :5000 --healthcheck_url /health --subscribe order.placed=/orders",
    "sidecar --sidecar_address 0.0.0.0:8081 --sidecar_token $TOKEN --insecure --expose 'shop.*'",
  ],
  details: "The program listens on $PORT, and gets calls as POST /ml.scorer.Scorer/Score with JSON.\n" +
    "It calls with POST $MUON_SIDECAR_URL/SERVICE/METHOD, and publishes with POST $MUON_SIDECAR_URL/publish/TOPIC.\n" +
    "With a token, or beyond this machine, clients can only use what --expose and --allow_changes allow.",
  flags: {
    ...PROGRAM_FLAGS,
    sidecar_address: { type: "string", help: "host:port to listen on", default: "127.0.0.1:8081" },
    sidecar_host: { type: "string", help: "Host names that clients use, separated by commas" },
    sidecar_token: { type: "string", help: "Secret that clients must send" },
    ...authFlags("sidecar"),
    sidecar_cors: { type: "string", help: "Origins whose pages may call, separated by commas" },
    expose: { type: "string", help: "Methods that clients may call: shop.*, !shop.payments" },
    allow_changes: { type: "boolean", help: "Let remote clients publish and register" },
    ...OPS_FLAGS,
  },
  serviceFlags: [
    "server_name",
    "server_version",
    "server_id",
    "server_address",
    "server_advertise",
    "server_metadata",
    "register_ttl",
    "register_interval",
    "stop_timeout",
    "enable_tls",
    "insecure",
    "allow_public_peers",
    "tls_client_ca_file",
  ],
  logLevel: "warn",
  serves: true,
  needs: "mesh",
  async run(io, commandLine) {
    const { flags, words: positionalArgs, afterDashes: programCommand, system: { clock } } = commandLine;
    const { sidecar_address: address, sidecar_token: token, sidecar_auth: authSetting } = flags;
    const { stopTimeout = SERVICE_DEFAULTS.stopTimeout, tls } = commandLine.options;
    if (positionalArgs.length > programCommand.length) {
      throw wrongUse(
        "The program comes after --",
        `muon sidecar --server_name NAME -- ${positionalArgs.map(quoteForShell).join(" ")}`,
      );
    }
    const corsOrigins = await checked(
      () => listOf(flags.sidecar_cors).map((origin) => parseOrigin(origin, "--sidecar_cors")),
      "muon help sidecar",
    );
    if (
      corsOrigins.includes("*") && token === undefined &&
      (authSetting === undefined || listOf(authSetting).includes("none"))
    ) {
      throw wrongUse(
        "With --sidecar_cors '*', every website could use your services",
        "name the origins, or set --sidecar_token",
      );
    }
    const listenOptions = {
      name: "sidecar",
      address,
      token,
      origins: corsOrigins,
      hosts: listOf(flags.sidecar_host),
      types: ACCEPTED_CONTENT_TYPES,
      authenticates: authSetting !== undefined,
    };
    await checkListening(commandLine, listenOptions);
    const listensOnLoopback = isLoopback(parseAddress(address).hostname);
    const areClientsTrusted = listensOnLoopback && token === undefined && authSetting === undefined &&
      tls?.clientCa === undefined;
    const exposure = meshExposureOf(flags.expose, { log: commandLine.log, areInMesh: areClientsTrusted });
    const mayCallEveryMethod = areClientsTrusted && flags.expose === undefined;
    const programSettings = await readProgramSettings(commandLine);

    // Give the sidecar's own service a free port, because `--server_address` and `--server_advertise` describe the
    // program that runs behind the sidecar.
    const sidecarAddressOptions = {
      address: listensOnLoopback && programSettings?.isLocalOnly !== false ? "127.0.0.1:0" : "0.0.0.0:0",
      advertise: undefined,
    };
    const programNode = programSettings && new ProgramNode(commandLine, programSettings);
    await using service = await checked(async () => {
      const registry = withoutOwnRecord(await commandLine.registry());
      const options = { ...sidecarAddressOptions, callInterceptors: [routedIfStored] };
      const service = await (programNode?.service(options) ??
        commandLine.service({ ...options, name: "muon.sidecar", registry }));
      await service.start();
      return service;
    }, "muon help sidecar");
    await using catalog = await Catalog.open({
      mesh: service,
      clock,
      changed: ({ records }) => exposure.update(records),
    });
    const sidecarServer = new SidecarServer({
      service,
      catalog,
      origins: corsOrigins,
      check: programSettings?.check,
      identify: await createCallerIdentifier(commandLine, { server: "sidecar", mesh: service }),
      guardsAudit: authSetting !== undefined,
      secretHeaders: token === undefined ? [] : ["authorization", "cookie"],
      remoteUser: {
        commandLine,
        exposure: mayCallEveryMethod ? exposureOf("*", { areInMesh: true }) : exposure,
        mayMakeChanges: areClientsTrusted || flags.allow_changes,
        service: { ...sidecarAddressOptions, id: undefined },
        reportBug: (error) => reportBug(io, error),
      },
    });
    await using opsEndpoints = await openOps(commandLine, { mesh: service });
    await using server = await serveGuarded(commandLine, {
      ...listenOptions,
      fetch: (request, peer) => sidecarServer.fetch(request, peer),
      sockets: sidecarServer,
      ops: opsEndpoints,
    });
    const { url } = server;
    io.out(
      io.json ? `${jsonLine({ event: "serving", url })}\n` : `muon sidecar on ${styleOf(io).bold(url)}\n`,
    );
    if (!io.json) io.out(SIDECAR_PATHS.map((path) => `  ${path}\n`).join(""));
    // Allow four times the stop timeout, because the shutdown waits for four things in turn: events, the program, the
    // program's calls, and the service.
    io.setExitTimeout?.(4 * stopTimeout + 1_000);

    const endController = new AbortController();
    const programEnv = {
      MUON_SIDECAR_URL: url.replace("//0.0.0.0:", "//127.0.0.1:"),
      ...(token === undefined ? {} : { MUON_SIDECAR_TOKEN: token }),
      ...(programSettings &&
        { HOST: programSettings.listenAddress.hostname, PORT: String(programSettings.listenAddress.port) }),
    };
    const programProcess = programCommand.length === 0 ? undefined : await startProgram(programCommand, {
      env: programEnv,
      clock,
      stopTimeout,
      signal: io.signal,
      output: io.json ? 2 : 1,
    });
    const healthLoopPromise = programNode &&
      keepRegisteredWhileHealthy(io, {
        line: commandLine,
        node: programNode,
        settings: programSettings,
        signal: endController.signal,
      });
    try {
      const exitCode = await Promise.race([
        untilInterrupted(io),
        ...(programProcess === undefined ? [] : [programProcess.exited]),
      ]);
      reportProgramEvent(
        io,
        { event: "ended", code: exitCode },
        `${programCommand[0]}, with exit code ${exitCode}`,
      );
      return exitCode;
    } finally {
      // Deregister the node first, so that calls stop arriving. Drain the sidecar last, so that the program can use it
      // until the program has ended.
      endController.abort();
      await healthLoopPromise;
      await programNode?.[Symbol.asyncDispose]();
      await programProcess?.[Symbol.asyncDispose]();
      await sidecarServer.drain(AbortSignal.timeout(stopTimeout));
    }
  },
});

/** Keeps the program registered while it is healthy. */
async function keepRegisteredWhileHealthy(
  io: Io,
  { line: commandLine, node: programNode, settings, signal }: {
    readonly line: CommandLine<typeof PROGRAM_FLAGS>;
    readonly node: ProgramNode;
    readonly settings: ProgramSettings;
    readonly signal: AbortSignal;
  },
): Promise<void> {
  const { name: serviceName, address, check: healthCheck } = settings;
  const { system: { clock }, flags: { healthcheck_interval: healthCheckInterval } } = commandLine;
  while (!signal.aborted) {
    try {
      for await (
        const failureDetail of healthChanges(healthCheck, { clock, interval: healthCheckInterval, signal })
      ) {
        if (failureDetail === undefined) {
          await programNode.register();
          reportProgramEvent(
            io,
            { event: "ready", service: serviceName, address },
            `${serviceName} at ${address}`,
          );
        } else {
          await programNode.deregister();
          reportProgramEvent(
            io,
            { event: "unhealthy", service: serviceName, detail: failureDetail },
            `${serviceName} gets no calls: ${failureDetail}`,
          );
        }
      }
    } catch (error) {
      // Report the error and retry, because the registry may become reachable again.
      const { detail: failureDetail } = MuonError.from(error);
      reportProgramEvent(
        io,
        { event: "failed", service: serviceName, detail: failureDetail },
        `${failureDetail}; will try again`,
      );
      await sleep(clock, healthCheckInterval, { signal }).catch(() => {});
    }
  }
}

function reportProgramEvent(
  io: Io,
  jsonFields: { readonly event: string; readonly [name: string]: unknown },
  messageText: string,
): void {
  const { green, red } = styleOf(io);
  if (io.json) return printJson(io, jsonFields);
  if (jsonFields.event === "ready") return io.out(`${green("ready")}  ${sanitize(messageText)}\n`);
  const advice = jsonFields.event === "failed"
    ? "muon doctor"
    : jsonFields.event === "unhealthy"
    ? "check the program's output, and that it listens on $PORT or --server_address"
    : "check the program's output";
  io.err(
    `${red(jsonFields.event)}  ${sanitize(messageText)}\n${jsonFields.code === 0 ? "" : `    → ${advice}\n`}`,
  );
}
