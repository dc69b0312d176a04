/** Processes of the released commits, taken from git, together with current ones. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cp, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { currentRuntime, ROOT } from "../tools/runtimes.ts";
import { spawnOn } from "./processes.ts";
import { testPartners } from "./releases/partners.ts";
import { release } from "./support/releases.ts";

const PEER = "tests/fixtures/releases/peer.ts";
const SIZES = [10, 70_000, 1_000_000, 1_400_000, 4_000_000, 10];
const RELEASES = ["216e56d", "d510b07", "7c65f33"];

const skip =
  RELEASES.some((commit) => spawnSync("git", ["cat-file", "-e", commit], { cwd: ROOT }).status !== 0) &&
  "the git history is missing";
const scratch = skip ? "" : await mkdtemp(join(tmpdir(), "muon-releases-"));
if (!skip) {
  after(() => rm(scratch, { recursive: true }));
  for (const commit of RELEASES) {
    const archive = join(scratch, `${commit}.tar`);
    execFileSync("git", ["archive", `--prefix=${commit}/`, "-o", archive, commit], { cwd: ROOT });
    execFileSync("tar", ["-xf", archive], { cwd: scratch });
    await symlink(join(ROOT, "node_modules"), join(scratch, commit, "node_modules"));
    await cp(join(ROOT, PEER), join(scratch, commit, PEER));
  }
}

/** Caller, service, and the variables of both. Those with 216e56d are the steps of docs/guides/upgrading.md. */
const PAIRS: [string, string, Record<string, string>][] = [
  ["current", "216e56d", { MUON_BROKER: "http" }],
  ["current", "216e56d", { MUON_BROKER: "http", XDG_RUNTIME_DIR: "" }],
  ["current", "216e56d", { MUON_REGISTRY: "kv" }],
  ["216e56d", "current", { MUON_REGISTRY: "kv" }],
  ["current", "d510b07", {}],
  ["d510b07", "current", {}],
  ["current", "d510b07", { MUON_REGISTRY: "denokv" }],
  ["d510b07", "current", { MUON_REGISTRY: "denokv" }],
  ["current", "7c65f33", {}],
  ["7c65f33", "current", {}],
  ["current", "7c65f33", { MUON_BROKER: "http" }],
  ["7c65f33", "current", { MUON_BROKER: "http" }],
  ["current", "7c65f33", { MUON_REGISTRY: "denokv" }],
  ["7c65f33", "current", { MUON_REGISTRY: "denokv" }],
];

for (const [caller, callee, variables] of PAIRS) {
  for (const transport of ["ws", "http"]) {
    test(
      `${caller} calls ${callee} over ${transport}, with ${JSON.stringify(variables)}`,
      { skip },
      async () => {
        const home = await mkdtemp(join(scratch, "home-"));
        const session = join(home, "session");
        await mkdir(session, { mode: 0o700 });
        const env = {
          TMPDIR: home,
          XDG_STATE_HOME: home,
          XDG_RUNTIME_DIR: session,
          MUON_TRANSPORT: transport,
          ...variables,
        };
        const start = (commit: string, role: string) => {
          const cwd = commit === "current" ? ROOT : join(scratch, commit);
          return spawnOn(currentRuntime(), join(cwd, PEER), { args: [role], env, cwd });
        };
        await using service = start(callee, "serve");
        await service.ready(/ready/);
        await using client = start(caller, "call");
        assert.equal(await client.exited, 0, client.stderr);
        assert.deepEqual(JSON.parse(client.stdout), {
          sameTrace: true,
          single: SIZES,
          together: SIZES,
          sent: SIZES,
          received: SIZES,
          errors: ["shop 599", "shop 599"],
          refused: true,
        });
        await service.ready(/event arrived/);
      },
    );
  }
}

// The files in tests/releases/ do the same on each server.
testPartners("the default store and broker", { old: release("7c65f33") });
