/**
 * Runs `muon api --api_web FILE` in a child process for `muon dev`. The site is part of the project's code, and only a
 * new process loads changed modules.
 *
 * @module
 */

import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { hostAndPort } from "../../../runtime/base/system/server_address.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { RecordedRequest } from "../../../runtime/base/model/span.ts";
import { API_FLAGS } from "../api/flags.ts";
import type { ApiCommandLine } from "../api/serve.ts";
import { type ProcessOptions, ServiceProcess } from "./service_process.ts";
import { SitePort } from "./site_port.ts";
import type { DevEvent } from "./supervisor.ts";
import { muonRuntimeArguments, muonScriptFor } from "./own_command.ts";
import type { FileRuntimes } from "./file_runtime.ts";
import { OWN_RUNTIME, type Runtime, runtimeHint } from "./program.ts";
import { GATEWAY_MESSAGE_PREFIX, type GatewayDevMessage } from "../api/dev_messages.ts";
import { API_HANDOVER_VARIABLE } from "../../../runtime/base/system/under_dev.ts";

/** Options of {@link SiteProcess}. */
export interface SiteProcessOptions extends Pick<ProcessOptions, "env" | "runtimeArgs"> {
  /** Chooses the runtime of the site. */
  readonly runtimes: FileRuntimes;
  /** The flags of the gateway, with a fixed port. */
  readonly flags: ApiCommandLine["flags"];
  /** Receives the output of the site's own code. */
  readonly writeSiteOutput: (outputText: string) => void;
  /** Receives each request that the gateway has responded to. */
  readonly recordRequest: (request: RecordedRequest) => void;
  /** Called when a start has succeeded or failed, and when the process ends unexpectedly. */
  readonly report: (event: DevEvent) => void;
}

/** How long a gateway may take to finish its running calls, in ms: when it is replaced, and after Ctrl-C. */
const DRAIN_TIMEOUTS = { replaced: 12_000, interrupted: 300 };
/**
 * How long to wait before the old gateway is stopped, in ms, so that the connections that were already forwarded can
 * reach it.
 */
const OLD_GATEWAY_STOP_DELAY = 150;
/**
 * Empty values that override the environment variables of `muon api`, because those variables may hold production
 * settings.
 */
const CLEARED_API_VARIABLES: Readonly<Record<string, string>> = Object.fromEntries(
  Object.keys(API_FLAGS).flatMap((name) =>
    ["MUON_", "MICRO_"].map((prefix) => [prefix + name.toUpperCase(), ""])
  ),
);

/** The gateway of a site, which runs in a separate process. Disposing it ends the process. */
export class SiteProcess implements AsyncDisposable {
  /** The file that exports the site. */
  readonly file: string;
  /** The routes that the gateway reported at its last successful start. */
  servedRoutes: readonly string[] = [];
  readonly #options: SiteProcessOptions;
  /** All running gateway processes: the one that serves, and those that are starting or stopping. */
  readonly #processes = new Set<ServiceProcess>();
  readonly #portProxy: SitePort;
  #servingProcess: ServiceProcess | undefined;
  #latestStartToken: symbol | undefined;

  constructor(file: string, options: SiteProcessOptions) {
    this.file = file;
    this.#options = options;
    this.#portProxy = new SitePort(options.flags.api_address);
  }

  /**
   * Starts a new gateway, which replaces the running gateway once it listens. Resolves when the new gateway listens, or
   * has failed.
   */
  async start(): Promise<void> {
    const startToken = this.#latestStartToken = Symbol();
    for (const gatewayProcess of this.#processes) {
      if (gatewayProcess !== this.#servingProcess) void gatewayProcess.endWithin(DRAIN_TIMEOUTS.replaced);
    }
    try {
      const runtime = await this.#options.runtimes.chooseRuntime(this.file);
      const port = await this.#portProxy.findFreePort();
      if (this.#latestStartToken === startToken) await this.#runGateway(port, runtime);
    } catch (error) {
      const isOldGatewayRunning = this.#servingProcess !== undefined;
      this.#options.report({
        event: "failed",
        file: this.file,
        detail: messageOf(error),
        running: isOldGatewayRunning,
      });
    }
  }

  async #runGateway(port: number, runtime: Runtime): Promise<void> {
    const { file } = this;
    const { env, runtimeArgs, writeSiteOutput, report, recordRequest } = this.#options;
    const flags = {
      ...this.#options.flags,
      api_address: hostAndPort({ host: this.#portProxy.hostname, port }),
    };
    const apiFlagEntries = Object.entries(flags).filter(([name, value]) =>
      name in API_FLAGS && value !== undefined
    );
    const gatewayProcess = new ServiceProcess(muonScriptFor(file, runtime), {
      env: { ...CLEARED_API_VARIABLES, ...env, [API_HANDOVER_VARIABLE]: "requests" },
      args: ["api", ...apiFlagEntries.map(([name, value]) => `--${name}=${value}`)],
      runtime,
      runtimeArgs: muonRuntimeArguments(file, { runtime, runtimeArgs }),
      stdoutTarget: "pipe",
    });
    this.#processes.add(gatewayProcess);
    await new Promise<void>((resolve, reject) => {
      createInterface({ input: gatewayProcess.stdout! }).on("line", (outputLine) => {
        const messagePrefixIndex = outputLine.indexOf(GATEWAY_MESSAGE_PREFIX);
        if (messagePrefixIndex < 0) return writeSiteOutput(`${outputLine}\n`);
        // Forward the text before the marker: the site has printed it without a line break.
        if (messagePrefixIndex > 0) writeSiteOutput(outputLine.slice(0, messagePrefixIndex));
        const message: GatewayDevMessage = JSON.parse(
          outputLine.slice(messagePrefixIndex + GATEWAY_MESSAGE_PREFIX.length),
        );
        if (message.state === "request") return recordRequest(message.request);
        if (gatewayProcess.isStopping) return;
        this.servedRoutes = message.paths;
        const startupMs = Math.round(performance.now() - gatewayProcess.startedAt);
        this.#switchToProcess(gatewayProcess, port).then(() => {
          report({
            event: "ready",
            file,
            id: gatewayProcess.id,
            pid: gatewayProcess.pid,
            ms: startupMs,
            ...runtime !== OWN_RUNTIME && { runtime: runtime.name },
          });
          resolve();
        }, reject);
      });
      void gatewayProcess.whenEnded.then(async (exitDescription) => {
        this.#processes.delete(gatewayProcess);
        if (this.#servingProcess === gatewayProcess) {
          this.#servingProcess = this.#portProxy.targetPort = undefined;
        }
        const latestStartToken = this.#latestStartToken;
        if (!gatewayProcess.isStopping) {
          const hasSwitchedRuntime = await this.#options.runtimes.switchAfterFailure(file, runtime);
          if (
            hasSwitchedRuntime && latestStartToken !== undefined &&
            this.#latestStartToken === latestStartToken
          ) {
            return resolve(this.start());
          }
          const runtimeHintText = runtimeHint(file, runtime);
          report({
            event: "failed",
            file,
            detail: exitDescription,
            running: this.#servingProcess !== undefined,
            hint: runtimeHintText,
          });
        }
        resolve();
      });
    });
  }

  async #switchToProcess(newProcess: ServiceProcess, port: number): Promise<void> {
    const oldProcess = this.#servingProcess;
    this.#servingProcess = newProcess;
    this.#portProxy.targetPort = port;
    await this.#portProxy.open();
    if (oldProcess === undefined) return;
    await delay(OLD_GATEWAY_STOP_DELAY);
    void oldProcess.endWithin(DRAIN_TIMEOUTS.replaced);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#latestStartToken = undefined;
    await Promise.all(
      [...this.#processes].map((gatewayProcess) => gatewayProcess.endWithin(DRAIN_TIMEOUTS.interrupted)),
    );
    this.#portProxy[Symbol.dispose]();
  }
}
