/** Processes of the last release, taken from git, together with current ones. */
import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { spawnOn } from "../support/processes.ts";
import { testPartners } from "./partners.ts";
import { lastRelease } from "../support/releases.ts";
import { testChaos } from "../support/suites/event_chaos.ts";

const PEER = "tests/fixtures/releases/peer.ts";
const SIZES = [10, 70_000, 1_000_000, 1_400_000, 4_000_000, 10];
const old = lastRelease();
const { skip } = old;
const scratch = await mkdtemp(join(tmpdir(), "muon-releases-"));
after(() => rm(scratch, { recursive: true }));
await cp(join(ROOT, PEER), join(old.folder, PEER));

/** Caller, service, and the variables of both. */
const PAIRS = [{}, { MUON_BROKER: "http" }, { MUON_REGISTRY: "denokv", MUON_BROKER: "http" }]
  .flatMap((variables) => [["current", old.commit, variables], [old.commit, "current", variables]]);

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
          const cwd = commit === "current" ? ROOT : old.folder;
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
testPartners("the default store and broker", { old });
testChaos({ events: 10_000, rounds: 1, pause: 100, old });
