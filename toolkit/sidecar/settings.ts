/**
 * Defines and reads the flags of `muon sidecar` that describe the program behind the sidecar.
 *
 * @module
 */

import { readFile } from "node:fs/promises";
import { advertisedAddress } from "../../runtime/config/values.ts";
import { isLoopback, parseAddress } from "../../runtime/base/system/host_port.ts";
import type { CommandLine } from "../process/command_line.ts";
import { SILENT } from "../../mod.ts";
import type { OwnFlags } from "../../plugin.ts";
import { wrongUse } from "../cli/command.ts";
import { fileJson } from "../../runtime/base/util/text_file.ts";
import { describeFileError } from "../../runtime/base/system/file_error.ts";
import { type HealthCheck, portCheck, urlCheck } from "./health.ts";
import { endpointsFromOpenApi } from "./internal/openapi.ts";
import { freePort } from "./program.ts";
import type { ProgramDescription } from "./program_node.ts";
import { Workload } from "./internal/workload.ts";
import { shell } from "../shell.ts";

/** The flags that describe the program, in addition to `--server_name` and `--server_address`. */
export const PROGRAM_FLAGS = {
  healthcheck_url: { type: "string", help: "Path or URL that returns 2xx while the program is healthy" },
  healthcheck_interval: { type: "duration", help: "Time between health checks", default: 5_000 },
  sidecar_describe: { type: "string", help: "OpenAPI document (JSON) with the program's methods" },
  subscribe: { type: "pairs", help: "TOPIC=/path: POST the topic's events to the program; may be repeated" },
  sidecar_concurrency: {
    type: "number",
    help: "Most events that are posted at once (default: 64 for each topic)",
  },
} as const satisfies OwnFlags;

/** The program's settings, as read from the flags. */
export interface ProgramSettings extends ProgramDescription {
  /** The host and port on which the program listens. */
  readonly listenAddress: { readonly hostname: string; readonly port: number };
  /** Whether only this machine can call the program. */
  readonly isLocalOnly: boolean;
  /** Checks the program's health. */
  readonly check: HealthCheck;
}

/**
 * Reads the flags. Returns `undefined` if the sidecar has no program to register.
 *
 * @throws {CommandError} If a flag is wrong or missing.
 */
export async function readProgramSettings(
  line: CommandLine<typeof PROGRAM_FLAGS>,
): Promise<ProgramSettings | undefined> {
  const { options: { name, address: serverAddress, advertise, insecure }, flags, system: { platform } } =
    line;
  const { healthcheck_url: healthUrl, sidecar_describe: file, subscribe: subscriptions = {} } = flags;
  const { sidecar_concurrency: concurrency } = flags;
  if (concurrency !== undefined && !(Number.isInteger(concurrency) && concurrency >= 1)) {
    throw wrongUse(
      `--sidecar_concurrency must be a whole number from 1: current value is ${concurrency}`,
      "--sidecar_concurrency 1",
    );
  }
  if (concurrency !== undefined && flags.subscribe === undefined) {
    throw wrongUse(
      "--sidecar_concurrency limits only events, and the program gets none",
      "--subscribe TOPIC=/path",
    );
  }
  if (name === undefined) {
    if ((serverAddress ?? healthUrl ?? file ?? flags.subscribe) === undefined) return undefined;
    throw wrongUse("The program needs the name of its service", "--server_name ml.scorer");
  }
  const { hostname, port: configuredPort } = parseAddress(serverAddress ?? "");
  if (configuredPort === 0 && line.afterDashes.length === 0) {
    throw wrongUse(
      `The sidecar does not know where ${name} listens`,
      "--server_address 127.0.0.1:5000, or let the sidecar start it: -- python app.py",
    );
  }
  const isLocal = isLoopback(hostname) && isLoopback(parseAddress(advertise ?? "").hostname);
  if (!isLocal && insecure !== true) {
    throw wrongUse(
      `Will not register ${advertise ?? serverAddress}: calls go to the program without TLS`,
      "--insecure, on a network that you trust",
    );
  }
  const invalidSubscription = Object.entries(subscriptions).find(([, path]) => !path.startsWith("/"));
  if (invalidSubscription !== undefined) {
    throw wrongUse(
      `--subscribe takes a path: current value is ${invalidSubscription.join("=")}`,
      shell`--subscribe ${invalidSubscription[0]}=/events`,
    );
  }
  if (flags.healthcheck_interval === 0) {
    throw wrongUse("--healthcheck_interval must be more than 0", "--healthcheck_interval 5s");
  }
  const port = configuredPort || await freePort();
  const withPort = (host: string) => `${host.includes(":") ? `[${host}]` : host}:${port}`;
  const reachableHost = hostname === "0.0.0.0" ? "127.0.0.1" : hostname === "::" ? "::1" : hostname;
  const url = `http://${withPort(reachableHost)}`;
  if (healthUrl !== undefined && !(/^(?:\/|https?:)/.test(healthUrl) && URL.canParse(healthUrl, url))) {
    throw wrongUse(
      `--healthcheck_url must be a path or a URL: current value is ${healthUrl}`,
      "--healthcheck_url /health",
    );
  }
  const healthCheck = healthUrl === undefined
    ? portCheck({ hostname: reachableHost, port })
    : urlCheck(new URL(healthUrl, url));
  const workload = new Workload(line.system.clock);
  return {
    name,
    url,
    isLocalOnly: isLocal,
    subscriptions,
    concurrency,
    workload,
    listenAddress: { hostname, port },
    address: advertise ?? advertisedAddress(withPort(hostname), { platform, log: SILENT }),
    endpoints: file === undefined ? [] : endpointsFromOpenApi(await readDocument(file), name),
    check: (signal) => workload.check(healthCheck, signal),
  };
}

async function readDocument(file: string): Promise<unknown> {
  const unreadableError = (reason: string): Error =>
    wrongUse(`Cannot read ${file}: ${reason}`, "--sidecar_describe openapi.json");
  const bytes = await readFile(file).catch((error) => {
    throw unreadableError(describeFileError(error));
  });
  return fileJson(bytes, unreadableError);
}
