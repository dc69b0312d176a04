/** Processes of the released commits, taken from git, together with current ones. */
import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";
import { testPartners } from "./partners.ts";
import { recentReleases, release } from "../support/releases.ts";

const PEER = "tests/fixtures/releases/peer.ts";
const SIZES = [10, 70_000, 1_000_000, 1_400_000, 4_000_000, 10];
const recent = recentReleases();
const releases = [release("216e56d"), release("d510b07"), ...recent];

const skip = releases.find((old) => old.skip)?.skip ?? false;
const scratch = await mkdtemp(join(tmpdir(), "muon-releases-"));
after(() => rm(scratch, { recursive: true }));
for (const { folder } of releases) await cp(join(ROOT, PEER), join(folder, PEER));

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
];
for (const { commit } of recent) {
  for (const variables of [{}, { MUON_BROKER: "http" }, { MUON_REGISTRY: "denokv" }]) {
    PAIRS.push(["current", commit, variables], [commit, "current", variables]);
  }
}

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
          const cwd = commit === "current" ? ROOT : releases.find((old) => old.commit === commit).folder;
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
for (const old of recent) testPartners("the default store and broker", { old });
