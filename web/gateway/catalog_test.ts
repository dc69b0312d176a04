import assert from "node:assert/strict";
import { test } from "node:test";
import { runMuon } from "../../tests/support/command.ts";
import { freePort } from "../../toolkit/sidecar/program.ts";

test("a server whose registry is down at the start says so, and ends", async () => {
  const output = await runMuon(`api --api_address :0 --registry etcd://127.0.0.1:${await freePort()}`);
  assert.match(output, /^error .*etcd[^]*exit 1\n$/);
});
