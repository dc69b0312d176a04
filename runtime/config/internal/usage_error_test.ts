import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "../../../mod.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { FLAGS } from "./flag_table.ts";

test("an error about a variable lacks the later lines of its value", async () => {
  const leaks = [];
  for (const flag of Object.keys(FLAGS).filter((flag) => flag !== "wait_for")) {
    const system = createVirtualSystem({
      env: { [`MUON_${flag.toUpperCase()}`]: 'a\r# "ring"\rMUON_GOSSIP_KEY=hunter2\r' },
    });
    await using service = createService({ name: "shop", system });
    await service.start().catch(({ message }) =>
      message.includes("hunter2") && leaks.push(`${flag}: ${message}`)
    );
  }
  assert.deepEqual(leaks, []);
});
