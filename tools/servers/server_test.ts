/** Tests can start real servers, kill them and start them again, and nothing is left of them afterwards. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { describe, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { pathOf, without } from "../programs.ts";
import { currentRuntime } from "../runtimes.ts";
import { startServer } from "./server.ts";
import { type ServerName, SERVERS } from "./servers.ts";

describe("startServer", () => {
  for (const name of (Object.keys(SERVERS) as ServerName[]).filter((name) => "debian" in SERVERS[name])) {
    test(`starts ${name}, kills it and starts it again`, { skip: without(name) }, async () => {
      const server = await startServer(name);
      const { port, pid, setup: { folder } } = server;
      assert.ok(await listens(port));
      await server.kill();
      assert.ok(!await listens(port));
      await server.restart();
      assert.equal(server.port, port);
      assert.notEqual(server.pid, pid);
      assert.ok(await listens(port));
      await server[Symbol.asyncDispose]();
      assert.ok(!await listens(port));
      assert.ok(!existsSync(folder));
    });
  }

  test("restarts PostgreSQL that was killed during a statement", { skip: without("postgres") }, async () => {
    await using server = await startServer("postgres");
    const busy =
      "DO $$ BEGIN RAISE NOTICE 'busy'; WHILE clock_timestamp() < now() + '1 s' LOOP END LOOP; END $$";
    const client = spawn(join(pathOf("postgres"), "..", "psql"), ["-X", server.url, "-c", busy]);
    const closed = once(client, "close");
    await once(client.stderr, "data");
    await server.kill();
    await server.restart();
    assert.ok(await listens(server.port));
    await closed;
  });

  test(
    "MariaDB leaves the temporary tables of other servers alone",
    { skip: without("mariadb") },
    async () => {
      const table = join(tmpdir(), `#sql-temptable-of-test-${process.pid}.MAI`);
      writeFileSync(table, "");
      await using _server = await startServer("mariadb");
      assert.ok(existsSync(table));
      rmSync(table);
    },
  );

  test("keeps the data when a server is killed", { skip: without("redis") }, async () => {
    await using redis = await startServer("redis");
    assert.match(await ask(redis.port, "SET name Ada\r\n"), /OK/);
    await redis.kill();
    await redis.restart();
    assert.match(await ask(redis.port, "GET name\r\n"), /Ada/);
  });

  test(
    "reports what a server that does not start has printed",
    { skip: without("redis") },
    async () => {
      await assert.rejects(startServer("redis", { args: ["--nonsense", "1"] }), /redis ended.*nonsense/s);
    },
  );

  test(
    "its server ends when the process that started it is killed",
    { skip: without("redis") },
    async () => {
      await using program = spawnOn(currentRuntime(), "tools/servers/main.ts", { args: ["redis"] });
      const [, port] = await program.ready(/redis:\/\/127\.0\.0\.1:(\d+)/);
      assert.ok(await listens(Number(port)));
      await program.stop("SIGKILL");
      await until(async () => !await listens(Number(port)));
    },
  );
});

test("deno task servers names the servers that it knows", async () => {
  await using program = spawnOn(currentRuntime(), "tools/servers/main.ts", { args: ["mongodb"] });
  assert.equal(await program.exited, 2);
  assert.match(
    program.stderr,
    /There is no server "mongodb"[^]*nats, nats-websocket, redis, etcd, consul, postgres/,
  );
});

function listens(port: number): Promise<boolean> {
  return ask(port).then(() => true, () => false);
}

/** Connects, sends the request, and returns the first bytes of the response. */
function ask(port: number, request?: string): Promise<string> {
  const socket = createConnection({ host: "127.0.0.1", port });
  return new Promise<string>((resolve, reject) => {
    socket.on("error", reject).on("data", (data) => resolve(String(data)));
    socket.on("connect", () => request === undefined ? resolve("") : socket.write(request));
  }).finally(() => socket.destroy());
}
