// test: programs
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { JetStreamApi } from "./jetstream.ts";
import { connectNats } from "./nats.ts";

const { clock } = await system();

describe("creating a stream", { skip: without("nats") }, () => {
  let server, connections, clients;
  before(async () => {
    server = await startServer("nats", { args: ["-js"] });
    // With a clock of its own, a client shares no connection.
    const open = () => connectNats({ address: server.address, clock: { ...clock }, log: SILENT });
    connections = await Promise.all(Array.from({ length: 12 }, open));
    clients = connections.map((nats) => new JetStreamApi(nats, { clock, log: SILENT }));
  });
  after(async () => {
    for (const one of [...connections, server]) await one[Symbol.asyncDispose]();
  });

  test("succeeds for all clients that do it at the same time", async () => {
    for (let n = 0; n < 300; n++) {
      const stream = { name: `S${n}`, subjects: [`s${n}.>`], storage: "memory" };
      await Promise.all(clients.map((api) => api.addStream(stream)));
    }
  });

  test("is refused if another stream has its subjects", async () => {
    await clients[0].addStream({ name: "FIRST", subjects: ["taken.>"], storage: "memory" });
    await assert.rejects(clients[0].addStream({ name: "SECOND", subjects: ["taken.a"], storage: "memory" }), {
      status: "failed_precondition",
      message: /subjects overlap/,
    });
  });
});
