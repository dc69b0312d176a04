/** A large ring with Go's memberlist. Its 60 members run in two processes, and so need more CPU than a busy machine gives. */
// test: alone
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { greeter } from "../../../testing/conformance/registry.ts";
import { without } from "../../../tools/programs.ts";
import { buildGo } from "../../interop/go.ts";
import { spawnProgram } from "../../support/processes.ts";
import { KEY, startMember } from "../../support/gossip.ts";

test(
  "30 Go and 30 muon members share a ring for a minute, and none is declared dead",
  { skip: without("go") },
  async () => {
    await using go = spawnProgram(buildGo("tests/interop/memberlist_go"), {
      args: ["-count=30", `-key=${KEY}`],
    });
    const seeds = [(await go.ready(/ready (\S+)\n/))[1]!];
    const members = await Promise.all(Array.from({ length: 30 }, () => startMember({ seeds })));
    try {
      for (const [id, member] of members.entries()) {
        await member.register(greeter("1", `${id}`), {
          ttl: 600_000,
        });
      }
      await setTimeout(65_000);
      for (const member of members) {
        assert.match(member.metrics!(), /members 60\n[^]*"death"} 0\n[^]*rejected_total 0\n/);
        assert.equal((await member.getService("greeter"))[0]!.nodes.length, 30);
      }
      assert.doesNotMatch(go.stdout, /gone/);
      // On a busy machine, some pings time out.
      assert.deepEqual(go.stderr.match(/\[ERR\](?!.*timeout).*/g), null);
    } finally {
      await Promise.all(members.map((member) => member[Symbol.asyncDispose]()));
    }
  },
);
