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
export const OBJECTS = { durableObjects: { MUON: { className: "MuonObject", useSQLite: true } } };

/** Returns the options of a Worker that consumes a queue. `others`: the queues of other Workers, by binding. */
export function queues(own: string, others: Record<string, string> = {}) {
  return {
    queueProducers: { MUON_QUEUE: own, ...others },
    queueConsumers: { [own]: { maxBatchTimeout: 0, maxBatchSize: 100, maxRetries: 100 } },
  };
}

/** Options of miniflare for a Worker. `main`: its entry file, from the project's root. */
export type WorkerOptions = { readonly name: string; readonly main: string } & Record<string, unknown>;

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

/** Starts Workers. Requests to `url` reach the first. `state`: a folder in which Durable Objects outlive them. */
export async function startWorkers(workers: readonly WorkerOptions[], state?: string) {
  const folder = await mkdtemp(join(tmpdir(), "muon-miniflare-"));
  const options = {
    resourcePersistencePath: state,
    unsafeTriggerHandlers: true,
    workers: await Promise.all(workers.map(async ({ main, ...rest }) => {
      if (!bundles.has(main)) bundles.set(main, bundle(main));
      const modules = [{ type: "ESModule", path: "worker.js", contents: await bundles.get(main) }];
      const bindings = { MICRO_LOG_FORMAT: "text", ...rest.bindings as object };
      return { compatibilityDate: "2026-07-01", modules, ...rest, bindings };
    })),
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
