// test: programs
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { createServer } from "node:tls";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { RedisConnection } from "./redis.ts";

const { clock } = await system();
const skip = without("redis");

async function ask(address, work = (redis) => redis.ping()) {
  await using link = await RedisConnection.load({ address, clock, log: SILENT, tls: { ca: CA_CERT } });
  return await link.run(work);
}

test("an option that would be ignored is refused", async () => {
  await assert.rejects(ask("redis://127.0.0.1:1?ssl=true"), /Its options are .*tls/);
  await assert.rejects(ask("redis://127.0.0.1:1/1?db=2"), /two databases/);
});

test("the options of ioredis's addresses apply", { skip }, async () => {
  await using redis = await startServer("redis", { args: ["--requirepass", "a,b"] });
  await ask(`redis://:a,b@${redis.address}/3`, (redis) => redis.set("a", "1"));
  assert.equal(await ask(`${redis.address}?password=a,b&db=3&family=4`, (redis) => redis.get("a")), "1");
  await assert.rejects(ask(`:wrong@${redis.address}`), { status: "failed_precondition", id: "muon.redis" });
});

test("a user who may not run INFO works, and nothing is printed", { skip }, async () => {
  await using redis = await startServer("redis");
  await ask(redis.url, (redis) => redis.call(..."ACL SETUSER app on >pw ~* &* +@all -@dangerous".split(" ")));
  const { warn } = console;
  const printed = [];
  console.warn = (line) => printed.push(line);
  await ask(`app:pw@${redis.address}`).finally(() => console.warn = warn);
  assert.deepEqual(printed, []);
});

test("TLS names the server", { skip }, async (t) => {
  await using redis = await startServer("redis");
  const names = [];
  const front = createServer({ cert: SERVER_CERT, key: SERVER_KEY }, (socket) => {
    names.push(socket.servername);
    const to = connect({ host: "127.0.0.1", port: redis.port });
    socket.pipe(to).pipe(socket);
    for (const end of [socket, to]) end.on("error", () => void [socket, to].map((one) => one.destroy()));
  });
  t.after(() => void front.close());
  await once(front.listen(0, "127.0.0.1"), "listening");
  await ask(`rediss://localhost:${front.address().port}`);
  await ask(`redis://localhost:${front.address().port}?tls=true`);
  assert.deepEqual(names, ["localhost", "localhost"]);
});

test("a server without HELLO is refused with the cure", { skip }, async () => {
  await using redis = await startServer("redis", { args: ["--rename-command", "HELLO", ""] });
  await assert.rejects(ask(redis.address), /muon needs the protocol RESP3: use Redis 6 or later/);
});
