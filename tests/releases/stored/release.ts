/**
 * The code of a release, loaded into this process.
 *
 * @module
 */

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { MeshOptions } from "../../../mod.ts";
import { ROOT } from "../../../tools/runtimes.ts";

/** The releases whose data must open, oldest first. Each has a folder of fixtures. */
export const RELEASES = [
  "d510b07",
  "7c65f33",
  "eefecb9",
  "793fbd99",
  "00c1d0e5",
  "dc387ef8",
  "e686ddfc",
  "1fa12b9b",
  "fca51196",
  "d7ac3eb1",
  "c3e17bbc",
  "8b1e632b",
] as const;

/** The commit of a release. */
export type ReleaseName = typeof RELEASES[number];

/** One day, in ms. */
export const DAY = 86_400_000;

/** The modules of one release. d510b07 lacks `outboxes`, and other names that only later parts of samples use. */
export type Release =
  & typeof import("../../../mod.ts")
  & typeof import("../../../os/mod.ts")
  & typeof import("../../../os/auth/accounts.ts")
  & typeof import("../../../os/kv/stores.ts")
  & typeof import("../../../os/sync/lock_store.ts")
  & Pick<typeof import("../../../os/db/databases.ts"), "databases">
  & Pick<typeof import("../../../interop/protobuf/mod.ts"), "message">
  & Pick<typeof import("../../../runtime/broker/broker.ts"), "RefusedMessage">
  & Pick<typeof import("../../../runtime/broker/memory/memory.ts"), "createMemoryBroker">
  & Pick<typeof import("../../../testing/replay.ts"), "replay">
  & Pick<typeof import("../../../toolkit/cli/main.ts"), "main">
  & typeof import("../../../runtime/events/outboxes.ts")
  & {
    /** Whether it is 0.1.0 or older, and so takes `once()` without options, and `first` with a text. */
    readonly takesOldForms: boolean;
    /** The options of `@Service` with which 0.1.0 and older releases store runs as all later ones do. */
    readonly currentRuns: object;
  };

const MODULES = [
  "interop/protobuf/mod.ts",
  "testing/replay.ts",
  "toolkit/cli/main.ts",
  "runtime/broker/broker.ts",
  "runtime/broker/memory/memory.ts",
  "os/db/databases.ts",
  "mod.ts",
  "os/mod.ts",
  "os/auth/accounts.ts",
  "os/kv/stores.ts",
  "os/sync/lock_store.ts",
  // 7c65f33 has this file in the second place.
  "runtime/events/outboxes.ts",
  "runtime/service/outboxes.ts",
];

/** Loads the release in a checkout. */
export async function releaseIn(root: string): Promise<Release> {
  const paths = MODULES.map((path) => resolve(root, path)).filter((path) => existsSync(path));
  const { version } = JSON.parse(readFileSync(resolve(root, "package.json"), "utf8"));
  const takesOldForms = resolve(root) !== resolve(ROOT) && /^0\.[01]\./.test(version);
  return Object.assign(
    { takesOldForms, currentRuns: takesOldForms ? { edition: 2027 } : {} },
    ...await Array.fromAsync(paths, (path) => import(pathToFileURL(path).href)),
  );
}

/** Returns options for a process of its own. With `written`, its clock shows two days after that time. */
export async function optionsOf(muon: Release, own: MeshOptions, written?: number): Promise<MeshOptions> {
  const real = await muon.system();
  const shift = written === undefined ? 0 : written + 2 * DAY - Date.now();
  const clock = { ...real.clock, wall: () => Date.now() + shift };
  const system = { ...real, clock, platform: { ...real.platform, hostname: "host" } };
  return { registry: "memory", transport: "memory", environment: false, log: muon.SILENT, system, ...own };
}

/** Runs a command of `muon` in this process, asserts that it succeeds, and returns its output. */
export async function outputOf(muon: Release, options: MeshOptions, args: string[]): Promise<string> {
  let output = "";
  const out = (text: string): void => void (output += text);
  const { signal } = new AbortController();
  const io = { out, err: out, json: false, terminal: false, width: Infinity, colour: false, signal };
  const code = await muon.main(args, { ...io, async *input() {} }, {
    system: options.system!,
    code: { ...options, broker: "memory" },
  });
  assert.equal(code, 0, output);
  return output;
}
