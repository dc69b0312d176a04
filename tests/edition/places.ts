/**
 * The four places in which the services of `tests/fixtures/edition/services.ts` run.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { startAll } from "../fixtures/edition/start.ts";
import { OBJECTS, queues, startWorkers } from "../support/miniflare.ts";
import { type Spawned, spawnOn, type SpawnOptions, spawnProgram } from "../support/processes.ts";
import { directory } from "../support/sqlite_brokers.ts";
import { edgeSystem } from "../support/worlds/edge_system.ts";

/** Sends a service a request as a stranger. */
export type Send = (path: string, init?: RequestInit) => Promise<Response>;

/** Returns the way to a service, or why the service does not work. */
export type Reach = (name: string) => Promise<Send | { readonly refusal: string }>;

/** Starts all services, and leaves it to the stack to stop them. */
export type Place = (stack: AsyncDisposableStack) => Promise<Reach>;

const PROGRAM = "tests/fixtures/edition/process.ts";
/** Large clients that the checkout has, and these services do not need. */
const UNWANTED = ["@google-cloud/pubsub", "@platformatic/kafka", "cassandra-driver", "mysql2", "nsqjs"];

async function inProgram(
  stack: AsyncDisposableStack,
  spawn: (options: SpawnOptions) => Spawned,
): Promise<Reach> {
  const { path } = stack.use(directory());
  const program = stack.use(spawn({ env: { TMPDIR: path, XDG_STATE_HOME: path, XDG_RUNTIME_DIR: path } }));
  const started = JSON.parse((await program.ready(/^started (.*)\n/m))[1]!);
  return (name) => {
    const { url, refusal } = started[name];
    return Promise.resolve(url === undefined ? { refusal } : (path, init) => fetch(url + path, init));
  };
}

/** The places by their names. */
export const PLACES: Readonly<Record<string, Place>> = {
  "in a process": (stack) => inProgram(stack, (options) => spawnOn("bun", PROGRAM, options)),

  async "in a binary"(stack) {
    const { path } = stack.use(directory());
    const binary = join(path, "services");
    const flags = ["--compile", "--minify", "--splitting", ...UNWANTED.map((name) => `--external=${name}`)];
    await promisify(execFile)(binaryOf("bun"), ["build", ...flags, PROGRAM, "--outfile", binary], {
      cwd: ROOT,
    });
    return await inProgram(stack, (options) => spawnProgram(binary, { ...options, cwd: path }));
  },

  async "on workerd"(stack) {
    const system = stack.use(await edgeSystem({ broker: "http" }));
    const { url } = stack.use(
      await startWorkers([{
        name: "rows",
        main: "tests/fixtures/edition/worker.ts",
        durableObjects: { ...OBJECTS.durableObjects, DATABASES: { className: "Database", useSQLite: true } },
        ...queues("events"),
        bindings: { SYSTEM: system.variables },
      }]),
    );
    return async (name) => {
      const send: Send = (path, init) =>
        fetch(url + path, { ...init, headers: { ...init?.headers, "x-service": name } });
      return await until(async () => {
        const probe = await send("/healthz");
        const text = await probe.text();
        if (probe.ok) return send;
        if (!text.includes("not subscribed")) return { refusal: text };
        const options = { address: url, timeout: realLimit(60_000) };
        const { deaf = {} } = await system.os.call<{ deaf?: Record<string, string> }>(
          name,
          "Debug.Health",
          {},
          options,
        );
        if (deaf[name] === undefined) return send;
        // Other reasons mean that `muon os` has not yet tried to subscribe.
        return deaf[name].includes("broker") ? { refusal: deaf[name] } : undefined;
      }, { what: `the probe of ${name}`, state: () => system.lines.join("\n") });
    };
  },

  async "in memory"(stack) {
    const started = await startAll({ ...inMemory({ isolated: true }), log: SILENT });
    for (const one of Object.values(started)) if ("node" in one) stack.use(one.node);
    return (name) => {
      const one = started[name]!;
      if ("refusal" in one) return Promise.resolve(one);
      return Promise.resolve<Send>(async (path, init) => {
        if ("app" in one) return await one.app.fetch(new Request(`https://shop.example${path}`, init));
        return Response.json(
          await one.node.client<{ observe(): unknown }>(name, { timeout: realLimit(120_000) }).observe(),
        );
      });
    };
  },
};
