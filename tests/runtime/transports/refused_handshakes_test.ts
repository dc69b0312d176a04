/** With TLS 1.3, a server refuses a client after the handshake, when that client has begun to write. */
// test: programs
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { TLSSocket } from "node:tls";
import * as z from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { kv, table } from "../../../os/mod.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";

const write = (mesh) => mesh.use(kv("a", z.number())).set("a", 1);
const writeRow = (mesh) => mesh.use(table("a", z.object({}))).set("a", {});

test("a server that demands a client certificate causes errors that say so, and does not end the process", {
  skip: without("redis"),
}, async () => {
  const [port] = await freePorts(1);
  // No client gets as far as its protocol, so Redis can stand for each server.
  await using _server = await startServer("redis", {
    args: `--tls-port ${port} --tls-cert-file cert --tls-key-file key --tls-ca-cert-file ca`.split(" "),
    kind: {
      prepare({ folder }) {
        for (const [name, text] of Object.entries({ cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT })) {
          writeFileSync(join(folder, name), text);
        }
      },
    },
  });
  const at = `127.0.0.1:${port}`;
  const uses = [
    [{ kv: `rediss://${at}` }, write],
    [{ kv: `rediss://${at}?master_name=main` }, write],
    [{ kv: `memcached://${at}?tls=true` }, write],
    [{ kv: `etcd:https://${at}` }, write],
    [{ kv: `consul:https://${at}` }, write],
    [{ kv: `nats:tls://${at}?tls_first=true` }, write],
    [{ db: `opensearch:https://${at}` }, writeRow],
    [{ db: `cassandra://${at}/shop?tls=true&dc=one` }, writeRow],
  ];
  // One after the other: loading the other clients would use up a store's timeout on a busy machine.
  const messages = await Array.fromAsync(uses, async ([settings, use]) => {
    await using mesh = await connect({
      registry: "memory",
      broker: "memory",
      log: SILENT,
      tls: { ca: CA_CERT },
      settings,
    });
    return await use(mesh).then(() => "accepted", ({ message }) => message);
  });
  assert.deepEqual(messages.filter((message) => !/certificate/i.test(message)), []);

  // The client of NATS meets this state only now and then: see engines/nats/client/early_alerts.ts.
  if (currentRuntime() !== "deno") return;
  for (const socket of [new Socket(), new TLSSocket(new Socket())]) {
    assert.equal(socket.removeAllListeners().emit("error", new Error("refused")), true);
    socket.destroy();
  }
});
