/** Stores that are reached over a Unix socket. */
// test: posix
// test: programs
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect as dial, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as z from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";

const counts = kv("counts", z.number());
const open = (url) => connect({ registry: "memory", broker: "memory", log: SILENT, settings: { kv: url } });

for (const engine of ["redis", "memcached", "etcd"]) {
  test(
    `${engine} works over a socket, as the proxy of a provider offers it`,
    { skip: without(engine) },
    async (t) => {
      await using server = await startServer(engine);
      const folder = mkdtempSync(join(tmpdir(), "muon-socket-"));
      const proxy = createServer((client) => {
        const upstream = dial(server.port, "127.0.0.1").on("error", () => client.destroy());
        client.on("error", () => upstream.destroy()).pipe(upstream).pipe(client);
      }).listen(join(folder, "a b.sock"));
      t.after(() => void (proxy.close(), rmSync(folder, { recursive: true, force: true })));
      await once(proxy, "listening");
      await using local = await open(`${engine}:unix://${folder}/a%20b.sock`);
      await using remote = await open(`${engine}://${server.address}`);
      await local.use(counts).set("a", 1);
      await remote.use(counts).set("b", 2);
      assert.deepEqual([await remote.use(counts).get("a"), await local.use(counts).get("b")], [1, 2]);
    },
  );
}
