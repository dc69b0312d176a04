/**
 * Finds out which services a source file has, by running the file.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { resolve } from "node:path";
import process from "node:process";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { CHECK_REQUEST } from "../../../runtime/base/system/under_dev.ts";
import type { CheckRequest } from "../../../runtime/service/check_request.ts";
import { ENV_FILES, valuesIn } from "../dev/env_files.ts";
import { CommandError } from "../command.ts";
import { WORKER_PRELUDE, workerScript } from "./describe_worker.ts";
import { fallbackRuntimeFor, initialRuntimeFor, nodeCanLoad } from "../dev/file_runtime.ts";
import {
  evalArguments,
  type Runtime,
  RUNTIME_VARIABLES,
  runtimeArgumentsFor,
  runtimeHint,
} from "../dev/program.ts";
import { sanitize } from "../view/style.ts";

/** The minimum time that a file gets to describe its services, in ms. A larger `--timeout` extends it. */
const MIN_DESCRIBE_TIMEOUT = 15_000;

/** The number of last lines of stderr that are shown for a failure in which no error message is found. */
const SHOWN_STDERR_LINES = 5;

type Output = Readonly<Record<"stdout" | "stderr", string> & Record<"hasFailed" | "hasTimedOut", boolean>>;

/** Options of {@link describeFile}. */
export interface DescribeOptions {
  /** The command-line flag that is passed to the file. */
  readonly flag: "--describe" | "--describe=proto";
  /** Kills the file's process when it is aborted. */
  readonly signal: AbortSignal;
  /** The command's `--timeout`, in ms. */
  readonly timeout: number | undefined;
  /** The clock that measures the timeout. */
  readonly clock: Clock;
  /** Whether the file is the entry of a Worker, which is imported and gets no flag. @default {false} */
  readonly isWorker?: boolean;
  /**
   * Asks the file for the problems of its start. `variables` are those that the start would get from the command line;
   * without them, only the code is checked. @default {the file only describes its services}
   */
  readonly check?: { readonly variables?: Readonly<Record<string, string>> };
}

/** Thrown if a file reports the problems of its start. */
export class CannotStart extends CommandError {
  constructor(file: string, problems: readonly string[]) {
    const lines = problems.map((text) => text.replaceAll(/\n {0,2}/g, "\n    "));
    super(`${file} cannot start:${lines.length === 1 ? ` ${problems[0]}` : ["", ...lines].join("\n  - ")}`, {
      next: "correct that, and run the command again",
      status: "invalid_argument",
    });
  }
}

/**
 * Runs a file with a flag that makes the file print its services as JSON. The process gets an in-memory registry,
 * because a file that ignores the flag starts its services instead.
 *
 * @throws {CommandError} If the file prints no services.
 */
export async function describeFile<T>(file: string, options: DescribeOptions): Promise<readonly T[]> {
  return (await describeProgram<T>(file, options)).services;
}

/** As {@link describeFile}, but also returns the runtime that could run the file. */
export async function describeProgram<T>(
  file: string,
  options: DescribeOptions,
): Promise<{ readonly runtime: Runtime; readonly services: readonly T[] }> {
  const runtimeOptions = { signal: options.signal, prelude: options.isWorker ? WORKER_PRELUDE : undefined };
  const initialRuntime = await initialRuntimeFor(resolve(file), runtimeOptions);
  try {
    return { runtime: initialRuntime, services: await describeOnRuntime<T>(initialRuntime, file, options) };
  } catch (error) {
    const hasCrashed = Object(error).status === "failed_precondition";
    const fallbackRuntime = hasCrashed
      ? await fallbackRuntimeFor(resolve(file), { ...runtimeOptions, failed: initialRuntime })
      : undefined;
    if (fallbackRuntime === undefined) throw error;
    return { runtime: fallbackRuntime, services: await describeOnRuntime<T>(fallbackRuntime, file, options) };
  }
}

/** Returns how long a file's process may take to respond, in ms, given the command's `--timeout`. */
export function describeTimeoutOf(timeout = 0): number {
  return Math.max(MIN_DESCRIBE_TIMEOUT, Math.ceil(timeout));
}

/** Returns the runtime's arguments and the variables for a process that runs a file with a flag. */
export function processOfFile(
  file: string,
  { runtime, flag, request }: Pick<DescribeOptions, "flag"> & {
    readonly runtime: Runtime;
    readonly request: CheckRequest | undefined;
  },
): { readonly args: readonly string[]; readonly env: Record<string, string | undefined> } {
  const env = {
    ...process.env,
    ...RUNTIME_VARIABLES,
    MUON_REGISTRY: "memory",
    MUON_BROKER: "memory",
    NO_COLOR: "1",
    ...request && { [CHECK_REQUEST]: JSON.stringify(request) },
  };
  return { args: entryArguments(resolve(file), { runtime, flag }), env };
}

/** Returns the arguments with which a runtime runs a file as its main module, and passes it a flag. */
function entryArguments(
  path: string,
  { runtime, flag }: { readonly runtime: Runtime; readonly flag: string },
): readonly string[] {
  if (runtime.name !== "bun") return [...runtimeArgumentsFor(path, runtime), path, flag];
  // Import the file, because Bun serves the default export of its entry on all interfaces if that export has `fetch`.
  // `Bun.main` decides `import.meta.main`, and must be the real path.
  const script = `Bun.main = (await import("node:fs")).realpathSync(${JSON.stringify(path)});
process.argv.splice(1, Infinity, Bun.main, ${JSON.stringify(flag)});
await import(Bun.main);`;
  return evalArguments(script, { file: path, runtime });
}

/** Returns the request for a check. It restores the registry and the broker, which the file's process gets in memory. */
function checkRequestOf(
  { variables }: NonNullable<DescribeOptions["check"]>,
  runtime: Runtime,
): CheckRequest {
  if (variables === undefined) return {};
  const { MUON_REGISTRY = null, MUON_BROKER = null } = {
    ...runtime.name === "bun" && valuesIn(ENV_FILES),
    ...process.env,
  };
  return { variables: { MUON_REGISTRY, MUON_BROKER, ...variables } };
}

async function describeOnRuntime<T>(
  runtime: Runtime,
  file: string,
  { flag, signal, timeout, clock, isWorker, check }: DescribeOptions,
): Promise<readonly T[]> {
  const path = resolve(file);
  const request = check && checkRequestOf(check, runtime);
  const { args: entryArgs, env } = processOfFile(file, { runtime, flag, request });
  const effectiveTimeout = describeTimeoutOf(timeout);
  const { stdout, stderr, hasFailed, hasTimedOut } = await new Promise<Output>((resolveOutput) => {
    const args = isWorker ? evalArguments(workerScript(path), { file: path, runtime }) : entryArgs;
    const options = { env, signal, killSignal: "SIGKILL", maxBuffer: Infinity } as const;
    let didTimerFire = false;
    const child = execFile(runtime.path, args, options, (error, stdout, stderr) => {
      timer.cancel();
      resolveOutput({
        stdout,
        stderr,
        hasFailed: error !== null && !didTimerFire,
        hasTimedOut: didTimerFire,
      });
    });
    const timer = clock.after(effectiveTimeout, () => {
      didTimerFire = true;
      // Close the output streams too, because a child process that the file has started may keep them open.
      child.stdout?.destroy();
      child.stderr?.destroy();
      child.kill("SIGKILL");
    });
  });
  signal.throwIfAborted();
  const lastLine = stdout.trim().split("\n").at(-1) ?? "";
  if (lastLine.startsWith('{"problems":[')) throw new CannotStart(file, JSON.parse(lastLine).problems);
  try {
    const describedServices: unknown = JSON.parse(lastLine);
    if (
      Array.isArray(describedServices) &&
      describedServices.every(({ name, endpoints, proto: protoText }) =>
        name && (Array.isArray(endpoints) || protoText)
      )
    ) {
      return describedServices;
    }
  } catch {
    // The last line is not a list of services. The code below reports that as an error.
  }
  // Find the error message in stderr. Each runtime has its own prefix: "Error:", "error:", "error: Uncaught (in
  // promise) Error:". A message with several mistakes continues with one line for each.
  const errorMessage =
    /^\s*(?:error: Uncaught (?:\(in promise\) )?)?\w*error\b(?: \[\w+\])?:? +(.+(?:\n +- .+)*)/im.exec(
      stderr,
    )
      ?.[1] ?? (hasFailed ? stderr.trim().split("\n").slice(-SHOWN_STDERR_LINES).join("\n") : "");
  if (errorMessage !== "") {
    const runtimeHintText = runtimeHint(path, runtime);
    const applicableRuntimeHints = runtimeHintText === undefined || await nodeCanLoad(path)
      ? []
      : [runtimeHintText];
    const adviceSteps = [...applicableRuntimeHints, `run ${file} with ${flag} to see the whole error`];
    throw new CommandError(
      `${file} failed before it described its services: ${sanitize(errorMessage)}`,
      {
        next: adviceSteps.join(", or "),
        status: "failed_precondition",
      },
    );
  }
  const advice = isWorker
    ? "name the entry file, which calls run(…), edge(…) or cloudflare(…)"
    : "start its services with run(…), which knows --describe";
  if (hasTimedOut) {
    throw new CommandError(`${file} has not described a service within ${effectiveTimeout / 1000} s`, {
      next: `${advice}, or give a slow file more time with --timeout 1m`,
    });
  }
  throw new CommandError(`${file} does not describe a service`, { next: advice });
}
