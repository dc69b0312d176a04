/**
 * `--proxy_address`: runs a command at a `muon sidecar`, and prints its output here.
 *
 * @module
 */

import { isLoopback } from "../../runtime/system/host_port.ts";
import type { CommandLine } from "../process/command_line.ts";
import type { OwnFlags } from "../../plugin.ts";
import { networkReason } from "../process/network_error.ts";
import { CommandError, type Io, type PROXY_FLAGS, wrongUse } from "./command.ts";
import { writeNote } from "./errors.ts";
import { linesOf, readInputFile, textOf } from "./input.ts";
import { writeOutput } from "./output_file.ts";

/** Path at which a sidecar runs commands. */
export const COMMAND_PATH = "/-/command";
/** Content type of their output. */
export const OUTPUT_TYPE = "application/x-ndjson";
/** A sidecar sends a line at least this often, in ms, so that proxies keep the connection open. */
export const KEEP_ALIVE = 5_000;

/** One line of a sidecar's response. */
export interface CommandOutput {
  /** Text for stdout. */
  readonly out?: string;
  /** Text for stderr. */
  readonly err?: string;
  /** A change that the command did not make, because the dashboard must ask first. */
  readonly confirm?: string;
  /** The exit code, in the last line. */
  readonly code?: number;
}

type Line = CommandLine<typeof PROXY_FLAGS>;

/** Of muon's flags, only these apply. The sidecar has its own registry, broker and so on. */
const USED = /^MUON_(?:TLS_|CONFIG_FILE|REGISTER_TTL|LOG_)/;
const NEXT = "check --proxy_address, and that muon sidecar runs there";

/**
 * Runs a command at the sidecar. Files and stdin are read and written here.
 *
 * @param command Its name, and the flags that are sent.
 * @returns Its exit code.
 * @throws {CommandError} If the sidecar cannot be reached, or refuses the request.
 */
export async function runAtProxy(
  io: Io,
  line: Line,
  command: { readonly name: string; readonly flags: OwnFlags },
): Promise<number> {
  const url = urlOf(line);
  for (const variable of Object.keys(line.variables).filter((name) => !USED.test(name))) {
    writeNote(
      io,
      `--${variable.slice(5).toLowerCase()} has no effect with --proxy_address: the sidecar uses its own`,
    );
  }
  const { out: file, ...values }: CommandLine["flags"] = line.flags;
  const { registerTtl } = line.options;
  const args = [
    command.name,
    ...argumentsOf(command.flags, values),
    ...(registerTtl === undefined ? [] : [`--register_ttl=${registerTtl}ms`]),
    "--",
    ...await Promise.all(
      line.words.map((word) => word.startsWith("@") ? readInputFile(word.slice(1)) : word),
    ),
  ];
  const stdin = line.words.includes("-") ? await textOf(io.input()) : undefined;
  const { terminal, width, colour, signal } = io;
  let text = "";
  try {
    const body = JSON.stringify({ args, stdin, terminal, width, colour });
    for await (const { out = "", err = "", code } of request(line, { url, body, signal })) {
      if (file === undefined) io.out(out);
      else text += out;
      io.err(err);
      if (code === 0 && typeof file === "string") await writeOutput(io, text, file);
      if (code !== undefined) return code;
    }
    throw new Error("it closed the connection");
  } catch (cause) {
    if (cause instanceof CommandError) throw cause;
    const message = `Cannot run ${command.name} at ${url.origin}: ${networkReason(cause)}`;
    throw new CommandError(message, { next: NEXT, status: "unavailable", cause });
  }
}

async function* request(
  { flags: { proxy_token: token }, options: { tls }, system: { clock, platform } }: Line,
  { url, body, signal }: { readonly url: URL; readonly body: string; readonly signal: AbortSignal },
): AsyncGenerator<CommandOutput> {
  const silent = new AbortController();
  const watch = () => clock.after(4 * KEEP_ALIVE, () => silent.abort());
  let timer = watch();
  try {
    const send = (tls && platform.fetchWith?.(tls)) ?? fetch;
    const response = await send(url, {
      method: "POST",
      headers: {
        "content-type": "application/json",
        ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      },
      body,
      redirect: "manual",
      signal: AbortSignal.any([signal, silent.signal]),
    });
    if (response.headers.get("content-type") !== OUTPUT_TYPE) throw await refusalOf(response, url);
    for await (const text of linesOf(response.body!)) {
      timer.cancel();
      yield JSON.parse(text);
      timer = watch();
    }
  } finally {
    timer.cancel();
  }
}

async function refusalOf(response: Response, { origin }: URL): Promise<Error> {
  const body = await response.json().catch(() => undefined) as { readonly detail?: unknown } | undefined;
  if (response.status !== 401) {
    return new Error(String(body?.detail ?? `it returned HTTP ${response.status}`));
  }
  return new CommandError(`The sidecar at ${origin} needs its token`, {
    next: "set MUON_PROXY_TOKEN to its --sidecar_token",
    status: "unauthenticated",
  });
}

function urlOf({ flags: { proxy_address: address = "", proxy_token: token } }: Line): URL {
  const hasScheme = address.includes("://");
  const base = hasScheme ? address : `http://${address.replace(/^:/, "127.0.0.1:")}`;
  const url = URL.parse(base.replace(/\/$/, "") + COMMAND_PATH);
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

/** Writes the values of flags as a command line. */
function argumentsOf(flags: OwnFlags, values: CommandLine["flags"]): readonly string[] {
  return Object.entries(flags).flatMap(([name, { type }]) => {
    const value = values[name];
    if (value === undefined || value === false) return [];
    if (value === true) return [`--${name}`];
    if (typeof value === "object") return Object.entries(value).map((pair) => `--${name}=${pair.join("=")}`);
    return [`--${name}=${value}${type === "duration" || type === "period" ? "ms" : ""}`];
  });
}
