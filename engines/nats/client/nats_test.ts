// test: programs
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { without } from "../../../tools/programs.ts";
import { type Server, startServer } from "../../../tools/servers/server.ts";
import { isServerDown } from "../../../runtime/base/system/server_errors.ts";
import { connectNats } from "./nats.ts";

const { clock } = await system();

test("an address that is none is an error without the password in it", async () => {
  for (const address of ["http://ann:secret@10.0.0.2:4222", "nats://ann:secret@", "ann:secret@host:port"]) {
    await assert.rejects(connectNats({ address, clock, log: SILENT }), ({ name, message }: Error) => {
      assert.equal(name, "TypeError");
      assert.match(message, /^Address of NATS must be host:port, nats:\/\/host:port or tls:\/\/host:port: /);
      assert.doesNotMatch(message, /secret/);
      return true;
    });
  }
});

describe("a connection to NATS", { skip: without("nats") }, () => {
  let server: Server;
  before(async () => {
    server = await startServer("nats", { args: ["--user", "ann", "--pass", "sec ret"] });
  });
  after(() => server[Symbol.asyncDispose]());

  test("uses the user and password of the address, and names neither", async () => {
    const address = `nats://ann:sec%20ret@${server.address}`;
    await using nats = await connectNats({ address, clock, log: SILENT });
    assert.equal(nats.servers, server.address);
    await nats.connection.flush();
  });

  test("fails at once with a wrong password", async () => {
    const address = `ann:wrong@${server.address}`;
    await assert.rejects(connectNats({ address, clock, log: SILENT }), ({ name, message }: Error) => {
      assert.equal(name, "StartError");
      assert.match(message, new RegExp(`^Cannot connect to NATS at ${server.address}: .*Authorization`, "i"));
      return true;
    });
  });

  test("is shared, and closed by its last user", async () => {
    const address = `ann:sec%20ret@${server.address}`;
    const [one, two] = await Promise.all([1, 2].map(() => connectNats({ address, clock, log: SILENT })));
    const { connection } = one!;
    assert.equal(two!.connection, connection);
    await one![Symbol.asyncDispose]();
    await one![Symbol.asyncDispose]();
    assert.equal(connection.isClosed(), false);
    await two![Symbol.asyncDispose]();
    assert.equal(connection.isClosed(), true);
  });

  test("waits for a server that is starting", async () => {
    await server.stop();
    const connecting = connectNats({ address: `ann:sec%20ret@${server.address}`, clock, log: SILENT });
    await server.restart();
    await (await connecting)[Symbol.asyncDispose]();
  });

  test("counts as down only if no server responds, whatever the wording", async () => {
    let now = 0;
    const hasty = { ...clock, now: () => now += 3_600_000 };
    const isDown = () =>
      connectNats({ address: `ann:wrong@${server.address}`, clock: hasty, log: SILENT })
        .catch((error) => isServerDown(Object.assign(error, { message: "Other words" })));
    assert.equal(await isDown(), false);
    await server.stop();
    assert.equal(await isDown(), true);
  });
});
