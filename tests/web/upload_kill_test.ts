/** An upload through a gateway, while a node or the gateway is killed. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { spawnOn } from "../support/processes.ts";
import { beginUpload } from "../support/uploads.ts";

test("a kill fails the upload, and no other node gets the rest", async () => {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    mkdtempSync(join(tmpdir(), "muon-uploads-")),
    (path) => rmSync(path, { recursive: true }),
  );
  const env = { MUON_REGISTRY: "file", MUON_REGISTRY_ADDRESS: folder, MUON_BROKER: "memory" };
  const nodes = ["bun", "node"].map((runtime) =>
    stack.use(spawnOn(runtime, "tests/fixtures/uploads/server.ts", { env }))
  );
  for (const node of nodes) await node.ready(/site \S+ /);
  const args = ["api", "--api_address", "127.0.0.1:0", "--api_auth", "none"];
  const gateway = stack.use(spawnOn("bun", "toolkit/cli/muon.ts", { env, args }));
  const [, address] = await gateway.ready(/http:\/\/(127[\d.:]+)/);
  const hasSaid = (node, text) => (node.stdout + node.stderr).includes(text);

  using first = beginUpload(address, "first");
  await until(() => nodes.some((node) => hasSaid(node, "reading first")));
  const [victim, survivor] = hasSaid(nodes[0], "reading first") ? nodes : nodes.toReversed();
  victim.signal("SIGKILL");
  // The method is idempotent, so a call without an upload would be retried.
  assert.equal((await first.response).status, 503);

  for (let count = 0; count < 4; count++) {
    using whole = beginUpload(address, "whole", 5);
    assert.equal((await whole.response).status, 200);
  }

  using _last = beginUpload(address, "last");
  await survivor.ready(/reading last/);
  gateway.signal("SIGKILL");
  await survivor.ready(/last is unavailable/);
  assert.ok(!hasSaid(survivor, "first"));
});
