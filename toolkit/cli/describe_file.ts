/**
 * Asks a source file which services it has.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { resolve } from "node:path";
import process from "node:process";
import type { Clock } from "../../runtime/system/clock.ts";
import { CommandError } from "./command.ts";
import { WORKER_PRELUDE, workerScript } from "./describe_worker.ts";
import { firstRuntime, nextRuntime, nodeCanLoad } from "./dev/file_runtime.ts";
import { argumentsFor, evalArguments, type Runtime, RUNTIME_VARIABLES, runtimeHint } from "./dev/program.ts";
import { clean } from "./view/style.ts";

/** How long a file has at least to describe its services, in ms. */
const PATIENCE = 15_000;

/** Options of {@link describeFile}. */
export interface DescribeOptions {
  /** The flag that the file gets. */
  readonly flag: "--describe" | "--describe=proto";
  /** Ends the file's process. */
  readonly signal: AbortSignal;
  /** The command's `--timeout`, in ms. */
  readonly timeout: number | undefined;
  /** Measures that time. */
  readonly clock: Clock;
  /** Whether the file is the entry of a Worker, which is imported and gets no flag. @default {false} */
  readonly isWorker?: boolean;
}

/**
 * Runs a file with a flag that makes it print its services as JSON. A file that ignores the command line starts its
 * services, so it gets a registry in memory.
 *
 * @throws {CommandError} If it prints no services.
 */
export async function describeFile<T>(file: string, options: DescribeOptions): Promise<readonly T[]> {
  const choice = { signal: options.signal, prelude: options.isWorker ? WORKER_PRELUDE : undefined };
  const first = await firstRuntime(resolve(file), choice);
  try {
    return await describeOn<T>(first, file, options);
  } catch (error) {
    const hasCrashed = Object(error).status === "failed_precondition";
    const next = hasCrashed ? await nextRuntime(resolve(file), { ...choice, failed: first }) : undefined;
    if (next === undefined) throw error;
    return await describeOn<T>(next, file, options);
  }
}

async function describeOn<T>(
  runtime: Runtime,
  file: string,
  { flag, signal, timeout = 0, clock, isWorker }: DescribeOptions,
): Promise<readonly T[]> {
  const path = resolve(file);
  const env = {
    ...process.env,
    ...RUNTIME_VARIABLES,
    MUON_REGISTRY: "memory",
    MUON_BROKER: "memory",
    NO_COLOR: "1",
  };
  const patience = Math.max(PATIENCE, Math.ceil(timeout));
  const [stdout, stderr, isLate] = await new Promise<[string, string, boolean]>((done) => {
    const args = isWorker
      ? evalArguments(workerScript(path), { file: path, runtime })
      : [...argumentsFor(path, runtime), path, flag];
    const options = { env, signal, killSignal: "SIGKILL", maxBuffer: Infinity } as const;
    let isOver = false;
    const child = execFile(runtime.path, args, options, (_error, out, err) => {
      timer.cancel();
      done([out, err, isOver]);
    });
    const timer = clock.after(patience, () => {
      isOver = true;
      // A process that the file has started may keep the output open.
      child.stdout?.destroy();
      child.stderr?.destroy();
      child.kill("SIGKILL");
    });
  });
  signal.throwIfAborted();
  const last = stdout.trim().split("\n").at(-1) ?? "";
  try {
    const services: unknown = JSON.parse(last);
    if (
      Array.isArray(services) &&
      services.every(({ name, endpoints, proto }) => name && (Array.isArray(endpoints) || proto))
    ) {
      return services;
    }
  } catch {
    // It printed something else.
  }
  // Each runtime has its own prefix: "Error:", "error:", "error: Uncaught (in promise) Error:".
  const reason = /^\s*(?:error: Uncaught (?:\(in promise\) )?)?\w*error\b(?: \[\w+\])?:? +(.+)/im.exec(stderr)
    ?.[1];
  if (reason !== undefined) {
    const hint = runtimeHint(path, runtime);
    const hints = hint === undefined || await nodeCanLoad(path) ? [] : [hint];
    const steps = [...hints, `run ${file} with ${flag} to see the whole error`];
    throw new CommandError(`${file} failed before it described its services: ${clean(reason)}`, {
      next: steps.join(", or "),
      status: "failed_precondition",
    });
  }
  const next = isWorker
    ? "name the entry file, which calls run(…), edge(…) or cloudflare(…)"
    : "start its services with run(…), which knows --describe";
  if (isLate) {
    throw new CommandError(`${file} has not described a service within ${patience / 1000} s`, {
      next: `${next}, or give a slow file more time with --timeout 1m`,
    });
  }
  throw new CommandError(`${file} does not describe a service`, { next });
}
