/**
 * Prepares and runs `first_day/steps.mjs`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runNpm } from "../../tools/npm/run.ts";
import { ROOT, type Runtime } from "../../tools/runtimes.ts";
import { ownState } from "../../tools/test/state.ts";
import { spawnProgram } from "../support/processes.ts";
import { builtPackage } from "../support/package.ts";
import { blockWith } from "../support/project.ts";

/** The last line of a successful run. */
export const PASSED: RegExp = /all steps have passed/;

/** How a project gets muon. */
export interface Installation {
  /** What npm installs. @default {the packed package} */
  readonly from?: string;
  /** More flags of `npm install`. @default {none} */
  readonly flags?: readonly string[];
}

/** Creates a project below `parent`, in a folder whose name has a space and an umlaut. Returns that folder. */
export async function createProject(
  parent: string,
  { from, flags = [] }: Installation = {},
): Promise<string> {
  const folder = await mkdtemp(join(parent, "Jürgen app "));
  await cp(join(ROOT, "tests", "platforms", "first_day"), folder, { recursive: true });
  const { devDependencies: { tsx, zod } } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
  const dependencies = { "@muon/muon": from ?? `file:${(await builtPackage()).tarball}`, tsx, zod };
  // This folder has no muon.json that would give the command the same namespace.
  const withoutNamespace = async (text: string) =>
    (await blockWith("README.md", text)).replace('{ namespace: "greeter" }', "{}");
  const files = {
    "package.json": JSON.stringify({ type: "module", dependencies }),
    "main.ts": await withoutNamespace("// main.ts"),
    "client.ts": await withoutNamespace("// client.ts"),
  };
  for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text);
  await runNpm(["install", "--prefer-offline", "--no-audit", "--no-fund", ...flags], folder);
  return folder;
}

/** Runs the steps on this system, in a new project with its own registry and data. */
export async function assertFirstDay(
  runtime: Runtime,
  { binary, ...installation }: Installation & { readonly binary: string },
): Promise<void> {
  const parent = await mkdtemp(join(tmpdir(), "muon-first-day-"));
  try {
    const temporary = join(parent, "tmp");
    await mkdir(temporary);
    await using steps = spawnProgram(binary, {
      args: [...runtime === "deno" ? ["run", "-A"] : [], "steps.mjs"],
      cwd: await createProject(parent, installation),
      env: {
        ...ownState(parent),
        TMPDIR: temporary,
        TEMP: temporary,
        TSX_TSCONFIG_PATH: "",
        DENO_NO_UPDATE_CHECK: "1",
        DO_NOT_TRACK: "1",
      },
    });
    assert.equal(await steps.exited, 0, steps.stdout + steps.stderr);
    assert.match(steps.stdout, PASSED);
  } finally {
    await rm(parent, { recursive: true, force: true, maxRetries: 5 });
  }
}
