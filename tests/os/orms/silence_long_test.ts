/** After a silent failover, an outbox gives up the dead connection of a pool of one, and goes on over a new connection. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { createPool } from "mysql2/promise";
import postgres from "postgres";
import { createService, jsonLogger } from "../../../mod.ts";
import { outbox } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { transaction } from "../../fixtures/mysql_orders.ts";
import { serverOrSkip } from "../../support/server.ts";
import { packageFile } from "./packages.ts";

const SERVERS = { postgres: await serverOrSkip("postgres"), mariadb: await serverOrSkip("mariadb") };

/** A proxy. After `strand`, its open connections carry nothing, not even their end. New connections work. */
async function strandingProxy(url: string) {
  const { port } = new URL(url);
  const [sockets, stranded] = [[], new Set()];
  const server = createServer({ allowHalfOpen: true }, (client) => {
    const upstream = connect(Number(port), "127.0.0.1");
    for (const [from, to] of [[client, upstream], [upstream, client]]) {
      sockets.push(from.setNoDelay().on("error", () => {}));
      from.on("data", (data) => stranded.has(from) || to.write(data));
      from.on("end", () => stranded.has(from) || to.end());
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: url.replace(`:${port}`, `:${server.address().port}`),
    strand: () => sockets.forEach((socket) => stranded.add(socket)),
    [Symbol.dispose]: () => [server.close(), ...sockets.map((socket) => socket.destroy())],
  };
}

const POOLS = {
  pg(url) {
    const { Pool } = createRequire(import.meta.url)(packageFile("pg"));
    const pool = new Pool({ connectionString: url, max: 1, idleTimeoutMillis: 0 }).on("error", () => {});
    async function transact(work) {
      const client = await pool.connect();
      await client.query("BEGIN").then(() => work(client)).then(() => client.query("COMMIT"));
      client.release();
    }
    return { pool, transact };
  },
  postgres(url) {
    const pool = postgres(url, { max: 1, onnotice() {} });
    return { pool, transact: (work) => pool.begin(work) };
  },
  mysql2(url) {
    const pool = createPool({ uri: url, connectionLimit: 1 });
    return { pool, transact: (work) => transaction(pool, work) };
  },
};

for (const [name, open] of Object.entries(POOLS)) {
  const { skip, url } = SERVERS[name === "mysql2" ? "mariadb" : "postgres"];
  test(`a pool of ${name} works again after its connection has fallen silent`, { skip }, async () => {
    using proxy = await strandingProxy(url);
    const { pool, transact } = open(proxy.url);
    const events = outbox({ name: "sql", open: () => pool, close: () => void pool.end().catch(() => {}) });
    const [heard, lines] = [[], []];
    const log = jsonLogger((line) => lines.push(line));
    await using service = createService({ ...inMemory(), name: "shop", log, uses: [events] })
      .subscribe("a", (word) => void heard.push(word), { everyNode: true });
    await service.start();
    await transact((open) => service.use(events).publish(open, "a", "timer", { delay: 2_000 }));
    proxy.strand();
    await until(() => heard.includes("timer"));
    await transact((open) => service.use(events).publish(open, "a", "after"));
    await until(() => heard.includes("after"));
    assert.match(lines.join(), /The outbox gets no (answer|connection)/);
    await until(() => events.ready(service.use(events)).then(() => true), { despiteErrors: true });
  });
}
