/**
 * `--proxy_address`: runs a command at a `muon sidecar`, and prints its output here.
 *
 * @module
 */

import { isLoopback } from "../../runtime/base/system/host_port.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { OwnFlags } from "../../plugin.ts";
import { networkReason } from "../process/network_error.ts";
import { CommandError, type Io, type PROXY_FLAGS, wrongUse } from "./command.ts";
import { writeNote } from "./internal/errors.ts";
import { linesOf } from "../lines.ts";
import { readAllText, readInputFile } from "./input.ts";
import { writeOutput } from "./internal/output_file.ts";

/** The URL path at which a sidecar runs commands. */
export const COMMAND_PATH = "/-/command";
/** The content type of a command's streamed output. */
export const OUTPUT_CONTENT_TYPE = "application/x-ndjson";
/** A sidecar sends a line at least this often, in ms, so that proxies keep the connection open. */
export const KEEP_ALIVE_INTERVAL = 5_000;

/** One line of a sidecar's response. */
export interface CommandOutput {
  /** Text for stdout. */
  readonly out?: string;
  /** Text for stderr. */
  readonly err?: string;
  /** A change that the command did not make, because the dashboard must first ask the user to confirm it. */
  readonly confirm?: string;
  /** The exit code, in the last line. */
  readonly code?: number;
}

type ProxyCommandLine = CommandLine<typeof PROXY_FLAGS>;

/**
 * Matches the variables of muon's general flags that still apply with a proxy. The others do not, because the sidecar
 * has its own registry, broker and so on.
 */
const LOCALLY_APPLIED_VARIABLE_PATTERN = /^MUON_(?:TLS_|CONFIG_FILE|REGISTER_TTL|LOG_)/;
const PROXY_ADVICE = "check --proxy_address, and that muon sidecar runs there";

/**
 * Runs a command at the sidecar. Files and stdin are read and written locally.
 *
 * @param command The command's name, and the flags that are forwarded to the sidecar.
 * @returns The command's exit code.
 * @throws {CommandError} If the sidecar cannot be reached, or refuses the request.
 */
export async function runAtProxy(
  io: Io,
  commandLine: ProxyCommandLine,
  command: { readonly name: string; readonly flags: OwnFlags },
): Promise<number> {
  const url = commandUrlOf(commandLine);
  for (
    const variableName of Object.keys(commandLine.variables).filter((name) =>
      !LOCALLY_APPLIED_VARIABLE_PATTERN.test(name)
    )
  ) {
    writeNote(
      io,
      `--${variableName.slice(5).toLowerCase()} has no effect with --proxy_address: the sidecar uses its own`,
    );
  }
  const { out: outputFile, ...flagValues }: CommandLine["flags"] = commandLine.flags;
  const { registerTtl } = commandLine.options;
  const args = [
    command.name,
    ...argumentsOf(command.flags, flagValues),
    ...(registerTtl === undefined ? [] : [`--register_ttl=${registerTtl}ms`]),
    "--",
    ...await Promise.all(
      commandLine.words.map((argument) =>
        argument.startsWith("@") ? readInputFile(argument.slice(1)) : argument
      ),
    ),
  ];
  const stdinText = commandLine.words.includes("-") ? await readAllText(io.input()) : undefined;
  const { terminal: isTerminal, width, colour: usesColour, signal } = io;
  let bufferedOutput = "";
  try {
    const body = JSON.stringify({ args, stdin: stdinText, terminal: isTerminal, width, colour: usesColour });
    for await (
      const { out: stdoutText = "", err: stderrText = "", code: exitCode } of fetchCommandOutput(
        commandLine,
        {
          url,
          body,
          signal,
        },
      )
    ) {
      if (outputFile === undefined) io.out(stdoutText);
      else bufferedOutput += stdoutText;
      io.err(stderrText);
      if (exitCode === 0 && typeof outputFile === "string") await writeOutput(io, bufferedOutput, outputFile);
      if (exitCode !== undefined) return exitCode;
    }
    throw new Error("it closed the connection");
  } catch (cause) {
    if (cause instanceof CommandError) throw cause;
    const errorMessage = `Cannot run ${command.name} at ${url.origin}: ${networkReason(cause)}`;
    throw new CommandError(errorMessage, { next: PROXY_ADVICE, status: "unavailable", cause });
  }
}

async function* fetchCommandOutput(
  { flags: { proxy_token: token }, options: { tls }, system: { clock, platform } }: ProxyCommandLine,
  { url, body, signal }: { readonly url: URL; readonly body: string; readonly signal: AbortSignal },
): AsyncGenerator<CommandOutput> {
  const idleController = new AbortController();
  const startIdleTimer = () => clock.after(4 * KEEP_ALIVE_INTERVAL, () => idleController.abort());
  let idleTimer = startIdleTimer();
  try {
    const sendRequest = (tls && platform.fetchWith?.(tls)) ?? fetch;
    const response = await sendRequest(url, {
      method: "POST",
      headers: {
        "content-type": "application/json",
        ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      },
      body,
      redirect: "manual",
      signal: AbortSignal.any([signal, idleController.signal]),
    });
    if (response.headers.get("content-type") !== OUTPUT_CONTENT_TYPE) {
      throw await refusalErrorOf(response, url);
    }
    for await (const jsonLineText of linesOf(response.body!)) {
      idleTimer.cancel();
      yield JSON.parse(jsonLineText);
      idleTimer = startIdleTimer();
    }
  } finally {
    idleTimer.cancel();
  }
}

async function refusalErrorOf(response: Response, { origin }: URL): Promise<Error> {
  const body = await response.json().catch(() => undefined) as { readonly detail?: unknown } | undefined;
  if (response.status !== 401) {
    return new Error(String(body?.detail ?? `it returned HTTP ${response.status}`));
  }
  return new CommandError(`The sidecar at ${origin} needs its token`, {
    next: "set MUON_PROXY_TOKEN to its --sidecar_token",
    status: "unauthenticated",
  });
}

function commandUrlOf({ flags: { proxy_address: address = "", proxy_token: token } }: ProxyCommandLine): URL {
  const hasScheme = address.includes("://");
  const baseUrl = hasScheme ? address : `http://${address.replace(/^:/, "127.0.0.1:")}`;
  const url = URL.parse(baseUrl.replace(/\/$/, "") + COMMAND_PATH);
  if (url === null || !/^https?:$/.test(url.protocol)) {
    throw wrongUse(
      "--proxy_address must be host:port or an HTTP URL",
      "--proxy_address https://sidecar.example.com:8081",
    );
  }
  if (!hasScheme && token !== undefined && !isLoopback(url.hostname.replaceAll(/[[\]]/g, ""))) {
    throw wrongUse(
      `Will not send the token to ${address} without TLS`,
      `--proxy_address https://${address}, or http://${address} on a network that you trust`,
    );
  }
  return url;
}

/** Converts the values of flags back into command-line arguments. */
function argumentsOf(flagDefinitions: OwnFlags, flagValues: CommandLine["flags"]): readonly string[] {
  return Object.entries(flagDefinitions).flatMap(([name, { type }]) => {
    const value = flagValues[name];
    if (value === undefined || value === false) return [];
    if (value === true) return [`--${name}`];
    if (typeof value === "object") return Object.entries(value).map((pair) => `--${name}=${pair.join("=")}`);
    return [`--${name}=${value}${["duration", "period", "retention"].includes(type) ? "ms" : ""}`];
  });
}
