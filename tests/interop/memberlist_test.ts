/** The gossip registry in one ring with members of hashicorp/memberlist v0.5.4. */
// test: installs
// test: slow, on bun
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { greeter } from "../../testing/conformance/registry.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { spawnProgram } from "../support/processes.ts";
import { KEY, OTHER_KEY, startMember } from "../support/gossip.ts";
import { buildGo } from "./go.ts";

function goMember(flags: Readonly<Record<string, string>>) {
  const args = Object.entries(flags).map(([name, value]) => `-${name}=${value}`);
  return spawnProgram(buildGo("tests/interop/memberlist_go"), { args });
}

for (
  const [title, key, label] of [["without a key", "", ""], ["with a key and a label", KEY, "shop"]] as const
) {
  test(
    `Go and muon members see each other join, change, leave and die, ${title}`,
    { skip: without("go") },
    async () => {
      await using first = goMember({ name: "first", key, label });
      const ring = {
        seeds: [(await first.ready(/ready (\S+)\n/))[1]!],
        keys: key === "" ? [] : [key],
        label,
      };
      await using a = await startMember(ring);
      const { name } = a.members()[0]!;
      await a.register(greeter("1", "a"), { ttl: 600_000 });
      await first.ready(new RegExp(`(joined|updated) ${name} 6d750100000001`));

      // It only knows the Go member, which has no records.
      await using b = await startMember(ring);
      await until(async () => (await b.getService("greeter")).length === 1);

      await using second = goMember({ name: "second", key, label, join: b.address });
      await second.ready(new RegExp(`joined ${name}`));
      await first.ready(/joined second-0/);
      await until(() => a.members().length === 4);
      await a[Symbol.asyncDispose]();
      await first.ready(new RegExp(`gone ${name}`));
      assert.doesNotMatch(
        first.stderr + second.stderr,
        /decode|decrypt|checksum|conflict|label|not supported/i,
      );

      second.signal("SIGKILL");
      await first.ready(/gone second-0/);
      await until(() => b.members().length === 2);
      first.endInput();
      await until(() => b.members().length === 1);
      assert.match(b.metrics!(), /event="death"} 1\n[^]*rejected_total 0\n/);
    },
  );
}

test("a Go member with another key, or with none, cannot join", { skip: without("go") }, async () => {
  await using member = await startMember();
  for (const key of [OTHER_KEY, ""]) {
    await using go = goMember({ key, join: member.address });
    assert.equal(await go.exited, 1);
    assert.match(go.stderr, /failed to join.*crypt/i);
  }
  assert.equal(member.members().length, 1);
});
