/**
 * A copy of `examples/billing` with its packages, and with a PostgreSQL server of its own.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cp, readFile, symlink } from "node:fs/promises";
import { join } from "node:path";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { startServer } from "../../tools/servers/server.ts";
import { folderWithPackages, packageFile } from "../layers/packages.ts";
import { type Spawned, spawnProgram } from "../processes.ts";
import { builtPackage } from "../support/package.ts";

/** The example, with its tables. Disposing it ends its processes. */
export interface BillingProject extends AsyncDisposable {
  readonly folder: string;
  readonly postgres: Awaited<ReturnType<typeof startServer>>;
  /** Runs a program to its end, asserts that it succeeds, and returns its output. */
  run(command: readonly string[]): Promise<string>;
  /** Starts `main.ts`. */
  startNode(runtime?: "bun" | "node"): Promise<Spawned>;
  /** Does what the script `site` does, and returns the URL of the page. */
  startSite(): Promise<string>;
}

/** Node, with the compiler that the example's scripts use. */
export const TSX: readonly string[] = [binaryOf("node"), "--import", "tsx"];

/** Installs the example. `day`: the length of its days, in ms. */
export async function billingProject({ day }: { readonly day: number }): Promise<BillingProject> {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(folderWithPackages()).path;
  const muon = join(folder, "node_modules/@muon/muon");
  await cp(join(ROOT, "examples/billing"), folder, { recursive: true });
  await cp((await builtPackage()).home, muon, { recursive: true });
  for (const name of ["hono", "ws", "cbor-x", "zod", "jose", "tsx"]) {
    await symlink(join(ROOT, "node_modules", name), join(folder, "node_modules", name), "junction");
  }
  const postgres = stack.use(await startServer("postgres"));
  const env = {
    MUON_SQL: postgres.url,
    MUON_KV: postgres.url,
    MUON_BROKER: postgres.url,
    TEST_SQL: postgres.url,
    MUON_REGISTRY_ADDRESS: join(folder, "registry"),
    XDG_STATE_HOME: join(folder, "state"),
    BILLING_DAY: String(day),
  };
  const spawn = ([program, ...args]: readonly string[]): Spawned =>
    stack.use(spawnProgram(program!, { args, cwd: folder, env }));

  async function run(command: readonly string[]): Promise<string> {
    const process = spawn(command);
    assert.equal(await process.exited, 0, process.stdout + process.stderr);
    return process.stdout;
  }

  await run([binaryOf("node"), packageFile("drizzle-kit/bin.cjs"), "migrate"]);
  return {
    folder,
    postgres,
    run,
    async startNode(runtime = "node") {
      const node = spawn([...runtime === "node" ? TSX : [binaryOf(runtime)], "main.ts"]);
      await node.ready(/started/);
      return node;
    },
    async startSite() {
      const { scripts } = JSON.parse(await readFile(join(folder, "package.json"), "utf8"));
      const [bundle, gateway] = scripts.site.split(" && ").map((command: string) =>
        command.split(" ").slice(1)
      );
      await run([join(ROOT, "node_modules/.bin/esbuild"), ...bundle]);
      const site = spawn([
        binaryOf("node"),
        join(muon, "dist/bin/muon.mjs"),
        ...gateway,
        "--api_address",
        "127.0.0.1:0",
      ]);
      const [, port] = await site.ready(/http:\/\/127\.0\.0\.1:(\d+)/);
      return `http://localhost:${port}`;
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}
