/** Slow searches, many watches and many processes, on a server with its default settings. */
// test: slow, on bun
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import postgres from "postgres";
import { SILENT, system } from "../../../mod.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { readPostgresAddress } from "../client/address.ts";
import { CONNECTION_USAGE_STATEMENT } from "../client/server_capacity.ts";
import { busyNode } from "../test_support/growth.ts";
import { testSlowSearches } from "../test_support/slow_searches.ts";
import { PostgresKv } from "./postgres.ts";

testSlowSearches(() => postgres);

const skip = without("postgres");
const server = skip ? undefined! : await startServer("postgres");
after(() => server?.[Symbol.asyncDispose]());

describe("a grown system", { skip }, () => {
  test("a write costs no statement for the watches of other keys", async () => {
    const machine = await system();
    let statements = 0;
    await using kv = new PostgresKv({
      postgres: (options) => postgres({ ...options, debug: () => statements++ }),
      address: await readPostgresAddress(server.url, machine),
      system: machine,
      log: SILENT,
    });
    const watches = Array.from({ length: 500 }, (_, n) => kv.watch(`carts/${n}.`)[Symbol.asyncIterator]());
    await Promise.all(watches.map((watch) => watch.next()));
    const next = watches.map((watch) => watch.next());
    for (const [n, size] of [10, 5_000].entries()) {
      statements = 0;
      await kv.commit([{ key: `carts/${n}.`, value: utf8("x".repeat(size)) }]);
      assert.equal((await next[n]).value.entry.value.length, size);
      assert.ok(statements > 0 && statements < 20, `${statements} statements`);
    }
  });

  test("an ordinary role sees how much of each limit on connections is in use", async () => {
    await psql(server, "CREATE ROLE guest LOGIN PASSWORD 'guest'");
    await psql(server, "CREATE DATABASE guests");
    await using stack = new AsyncDisposableStack();
    const open = (options) => stack.adopt(postgres(server.url, options), (sql) => sql.end());
    const guest = open({ user: "guest", pass: "guest", database: "guests" });
    const used = async () => (await guest.unsafe(CONNECTION_USAGE_STATEMENT.sql))[0].used;
    for (let n = 0; n < 9; n++) await open({})`SELECT`;
    assert.ok(await used() >= 0.1 && await used() < 0.25);
    await psql(server, "ALTER DATABASE guests CONNECTION LIMIT 4");
    assert.equal(await used(), 0.25);
    await psql(server, "ALTER ROLE guest CONNECTION LIMIT 2");
    assert.equal(await used(), 0.5);
  });

  test("twenty processes with store and broker work within the default number of connections", async () => {
    await using stack = new AsyncDisposableStack();
    const nodes = [];
    for (let n = 0; n < 20; n++) {
      nodes.push(stack.use(await busyNode(server.url, `shop${n}`)));
      await nodes[n].work(6);
    }
    await Promise.all(nodes.map((node) => node.work(3)));
    const count = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'muon'";
    await until(async () => Number(await psql(server, count)) <= 80, { despiteErrors: true });
  });
});
