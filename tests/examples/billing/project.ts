/**
 * A copy of `examples/billing` with its packages.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cp, readFile, symlink } from "node:fs/promises";
import { basename, join } from "node:path";
import { runNpm } from "../../../tools/npm/run.ts";
import { binaryOf, ROOT } from "../../../tools/runtimes.ts";
import { folderWithPackages } from "../../os/orms/packages.ts";
import { type Spawned, spawnProgram } from "../../support/processes.ts";
import { builtPackage } from "../../support/package.ts";
import type { Unpacked } from "../../support/releases.ts";
import { type Database, singleServer } from "./databases.ts";

/** The example, with its tables. Disposing it ends its processes. */
export interface BillingProject extends AsyncDisposable {
  readonly folder: string;
  /** The folder of the release's example, if there is a release. */
  readonly releaseFolder: string | undefined;
  readonly database: Database;
  /** Runs a program to its end, asserts that it succeeds, and returns its output. */
  run(command: readonly string[]): Promise<string>;
  /** Runs the command `muon` in the same way. */
  muon(...args: readonly string[]): Promise<string>;
  /** Starts the `main.ts` of a folder. The name of the folder is the `application_name` of its connections. */
  startNode(runtime?: "bun" | "node", folder?: string): Promise<Spawned>;
  /** Does what the script `site` does, and returns the URL of the page. */
  startSite(): Promise<string>;
}

/** Node, with the compiler that the example's scripts use. */
export const TSX: readonly string[] = [binaryOf("node"), "--import", "tsx"];

/** Options of {@link billingProject}. */
export interface BillingOptions {
  /** The length of the example's days, in ms. */
  readonly day: number;
  /** Starts PostgreSQL. @default {singleServer} */
  readonly startDatabase?: () => Promise<Database>;
  /** A release whose example is installed, too, with the package of that release. @default {none} */
  readonly release?: Unpacked;
}

/** Installs the example. */
export async function billingProject(
  { day, startDatabase = singleServer, release }: BillingOptions,
): Promise<BillingProject> {
  const stack = new AsyncDisposableStack();
  async function install(sources: string, home: string): Promise<string> {
    const { path } = stack.use(folderWithPackages());
    await cp(join(sources, "examples/billing"), path, { recursive: true });
    for (const name of ["package.json", "dist"]) {
      await cp(join(home, name), join(path, "node_modules/@muon/muon", name), { recursive: true });
    }
    for (const name of ["hono", "ws", "cbor-x", "zod", "jose", "tsx"]) {
      await symlink(join(ROOT, "node_modules", name), join(path, "node_modules", name), "junction");
    }
    return path;
  }

  const folder = await install(ROOT, (await builtPackage()).home);
  const muon = join(folder, "node_modules/@muon/muon");
  // Packing builds the release.
  if (release !== undefined) await runNpm(["pack"], release.folder);
  const releaseFolder = release && await install(release.folder, release.folder);
  const database = stack.use(await startDatabase());
  const env = {
    MUON_SQL: database.url,
    MUON_KV: database.url,
    MUON_BROKER: database.url,
    TEST_SQL: database.url,
    MUON_REGISTRY_ADDRESS: join(folder, "registry"),
    XDG_STATE_HOME: join(folder, "state"),
    BILLING_DAY: String(day),
  };
  const spawn = ([program, ...args]: readonly string[], cwd = folder): Spawned =>
    stack.use(spawnProgram(program!, { args, cwd, env: { ...env, PGAPPNAME: basename(cwd) } }));

  async function run(command: readonly string[]): Promise<string> {
    const process = spawn(command);
    assert.equal(await process.exited, 0, process.stdout + process.stderr);
    return process.stdout;
  }

  await run([...TSX, "migrate.ts"]);
  return {
    folder,
    releaseFolder,
    database,
    run,
    muon: (...args) => run([binaryOf("node"), join(muon, "dist/bin/muon.mjs"), ...args]),
    async startNode(runtime = "node", cwd = folder) {
      const node = spawn([...runtime === "node" ? TSX : [binaryOf(runtime)], "main.ts"], cwd);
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
