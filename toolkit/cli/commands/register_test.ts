import assert from "node:assert/strict";
import { test } from "node:test";
import { spawnOn } from "../../../tests/support/processes.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { startNotes } from "../../../tests/support/notes.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";

test("a record outlives the process of muon register", async () => {
  await using world = await startNotes();
  const record = { name: "foo", nodes: [{ id: "foo-1", address: "10.0.0.5:90" }] };
  await using muon = spawnOn(currentRuntime(), "toolkit/cli/muon.ts", {
    args: ["register", "service", JSON.stringify(record), "--registry_address", world.code.registryAddress!],
  });
  assert.equal(await muon.exited, 0, muon.stderr);
  assert.match(await runMuon("list", world), /^foo /m);
});
