/** The registry `muon` with a server that has frozen. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { SILENT, system } from "../../../mod.ts";
import "../../../tools/test/without_runner.ts";
import { createMuonRegistry } from "./muon.ts";

async function serving(handle) {
  const server = createServer(handle);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const dispose = () => void (server.close(), server.closeAllConnections());
  return { server, address: `127.0.0.1:${server.address().port}`, [Symbol.dispose]: dispose };
}

test("a frozen reader delays one lookup, and not the next", async () => {
  let asked = 0;
  using reader = await serving(() => asked++);
  using writer = await serving((_, response) =>
    response.writeHead(200, { "content-type": "application/json" }).end(
      '{"instance":"a","tag":"1","records":[]}',
    )
  );
  await using registry = createMuonRegistry({ ...writer, readers: reader.address, system: await system() });
  await registry.getService("a");
  await registry.getService("b");
  assert.equal(asked, 1);
});

test("closing ends a read without a warning", async () => {
  using frozen = await serving(() => {});
  const lines = [];
  const log = { ...SILENT, warn: (message) => lines.push(message) };
  const registry = createMuonRegistry({ address: frozen.address, system: await system(), log });
  const failed = assert.rejects(registry.getService("a"));
  await once(frozen.server, "request");
  await registry[Symbol.asyncDispose]();
  await failed;
  assert.deepEqual(lines, []);
});
