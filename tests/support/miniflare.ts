/** Workers on miniflare, in a process of its own. */
import { build } from "esbuild";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../testing/conformance/real_time.ts";
import { forEdge } from "../../tools/build/edge.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { spawnProgram } from "./processes.ts";

/** The options of a Worker that exports muon's class. */
export const OBJECTS = { exports: { MuonObject: { type: "durable-object", storage: "sqlite" } } };

/** Returns the binding to the Durable Objects of a Worker that exports muon's class. */
export function objectsOf(worker: string) {
  return { type: "durable-object", worker, exportName: "MuonObject" };
}

/** Returns the options of a Worker that consumes a queue. */
export function queues(name: string) {
  return { triggers: [{ type: "queue", name, maxBatchTimeout: 0, maxBatchSize: 100, maxRetries: 100 }] };
}

/** The `config` of a Worker in miniflare. Its own objects and its own queue are bound as `MUON` and `MUON_QUEUE`. */
export interface WorkerOptions {
  readonly name: string;
  /** The entry file, from the project's root. */
  readonly main: string;
  /** A bundle that runs instead of `main`. */
  readonly contents?: string;
  /** Bindings of the type `text`. */
  readonly variables?: Readonly<Record<string, string>>;
  readonly env?: object;
  readonly exports?: object;
  readonly triggers?: readonly { readonly name: string }[];
  readonly [option: string]: unknown;
}

const bundles = new Map<string, Promise<string>>();

async function bundle(main: string): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: [join(ROOT, main)],
    bundle: true,
    format: "esm",
    target: "es2022",
    conditions: ["workerd", "worker"],
    define: { "import.meta.main": "false" },
    external: ["node:crypto"],
    plugins: [forEdge(ROOT)],
    write: false,
    logLevel: "error",
  });
  return outputFiles[0]!.text;
}

async function configOf({ main, contents, variables, ...config }: WorkerOptions) {
  contents ??= await bundles.getOrInsertComputed(main, bundle);
  const texts = Object.entries({ MICRO_LOG_FORMAT: "text", ...variables });
  return {
    compatibilityDate: "2026-07-01",
    manifest: { mainModule: "worker.js", modules: { "worker.js": { type: "esm", contents } } },
    ...config,
    env: {
      ...Object.fromEntries(texts.map(([name, value]) => [name, { type: "text", value }])),
      ...config.exports && { MUON: objectsOf(config.name) },
      ...config.triggers && { MUON_QUEUE: { type: "queue", name: config.triggers[0]!.name } },
      ...config.env,
    },
  };
}

/** Starts Workers. Requests to `url` reach the first. `state`: a folder in which Durable Objects outlive them. */
export async function startWorkers(workers: readonly WorkerOptions[], state?: string) {
  const folder = await mkdtemp(join(tmpdir(), "muon-miniflare-"));
  const options = {
    resourcePersistencePath: state,
    unsafeTriggerHandlers: true,
    workers: await Promise.all(workers.map(async (worker) => ({ config: await configOf(worker) }))),
  };
  await writeFile(join(folder, "options.json"), JSON.stringify(options));
  const program = spawnProgram(binaryOf("node"), {
    args: [join(ROOT, "tests/fixtures/cloudflare/host.mjs"), "options.json"],
    cwd: folder,
    env: { TMPDIR: folder },
  });
  await program.ready(/listening on/);
  const output = () => program.stdout + program.stderr;
  return {
    url: /listening on (\S+)/.exec(program.stdout)![1]!,
    output,
    /** Waits until the Workers have printed something. That sends them no request. */
    async printed(pattern: RegExp) {
      await until(() => pattern.test(output()), { what: `the output ${pattern}`, state: output });
    },
    async [Symbol.asyncDispose]() {
      // On this signal, miniflare kills workerd.
      await program.stop("SIGTERM");
      await rm(folder, { recursive: true, force: true });
    },
  };
}
