/**
 * The tests of the stores `postgres` and `mysql` on a hosted plan.
 *
 * @module
 */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { connect } from "../../../mod.ts";
import { table } from "../../../os/mod.ts";
import type { Db } from "../../../os/store/db.ts";
import type { KvStep } from "../../../os/store/kv.ts";
import { PAGE_BYTES } from "../../../os/store/internal/ranges.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { testDb } from "../../../testing/conformance/db.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { mirror, openStore } from "../engines.ts";
import { slowLink } from "../fakes/slow_link.ts";
import { type HostedDatabase, hostedDatabase, type SqlEngine } from "../hosted_sql.ts";
import { harnessOf, testStore, withStore } from "../stores.ts";

/** Returns the steps that set a key. */
export const put = (key: string, value = "1"): KvStep[] => [{ key, value: utf8(value) }];
const pages = table("pages", z.object({ n: z.number(), text: z.string() }), { index: ["n"] });

/** Defines a test that gets a hosted database with empty tables. */
export type HostedTest = (name: string, run: (database: HostedDatabase) => Promise<void>) => void;

/** Runs the conformance suites and the tests that both stores share. Returns a function that adds further tests. */
export function testHostedStore(engine: SqlEngine): HostedTest {
  const isPostgres = engine === "postgres";
  const skip = without(engine);
  let hosted: HostedDatabase | undefined;
  after(() => hosted?.[Symbol.asyncDispose]());

  async function emptyDatabase(): Promise<HostedDatabase> {
    hosted ??= await hostedDatabase(engine, "store");
    await hosted.reset();
    await hosted.limit(10);
    return hosted;
  }
  const allowIndexes = ({ run }: HostedDatabase): Promise<unknown> =>
    run(
      isPostgres
        ? "GRANT CREATE ON SCHEMA muon TO shop; ALTER TABLE muon_kv OWNER TO shop"
        : "GRANT ALTER ON muon_kv TO shop",
    );
  const hostedTest: HostedTest = (name, run) =>
    void test(
      `hosted ${engine}: ${name}`,
      { skip, timeout: realLimit(120_000) },
      async () => run(await emptyDatabase()),
    );

  const suite = { name: `hosted ${engine}`, skip, ttl: realLimit(500) };
  testStore({ ...suite, create: async () => harnessOf({ kv: (await emptyDatabase()).url }) });
  testDb({
    ...suite,
    async create() {
      const database = await emptyDatabase();
      await allowIndexes(database);
      return await harnessOf({ kv: database.url });
    },
  });

  hostedTest(
    "each privilege of the manual is needed, and its lack is reported",
    async ({ url, run, privileges }) => {
      await run(
        isPostgres
          ? "INSERT INTO muon_kv VALUES ('old', 0, now())"
          : "INSERT INTO muon_kv (`key`, expires) VALUES ('old', 1)",
      );
      for (const privilege of privileges) {
        await run(`REVOKE ${privilege} FROM shop`);
        await assert.rejects(
          async () => {
            await using store = await openStore(url);
            await store.kv.commit(put("a"));
            // MySQL removes old rows after the write.
            await until(() => store.lines.join().includes("grant DELETE"));
            throw new Error("DELETE is denied");
          },
          /denied|USAGE/,
          privilege,
        );
        await run(`GRANT ${privilege} TO shop`);
      }
    },
  );

  hostedTest(
    "writes and watches get their turn if reads have taken all connections",
    async ({ url, limit }) => {
      await limit(isPostgres ? 3 : 1);
      await using store = await openStore(url);
      const keys = Array.from({ length: 40 }, (_, n) => `w/${n}`);
      const read = (): Promise<unknown> => Promise.all(keys.map((key) => store.kv.get(key)));
      for (let round = 0; round < 20; round++) await read();
      let isDone = false;
      const keepReading = async (): Promise<void> => {
        while (!isDone) await read();
      };
      const write = async (): Promise<void> => {
        const values = await mirror(store.kv, "w/");
        await Promise.all(keys.map((key) => store.kv.commit(put(key))));
        await until(() => values.size === keys.length);
        await limit(1);
        await assert.rejects(async () => {
          await using other = await openStore(url);
          await other.kv.get("a");
        }, { status: "unavailable", message: /connections.*Raise that limit/ });
      };
      await Promise.all([keepReading(), write().finally(() => isDone = true)]);
    },
  );

  hostedTest("lists, dumps, queries and watches read large values in small pages", async (database) => {
    await allowIndexes(database);
    using link = await slowLink(database.url);
    await using store = await openStore(link.url);
    await using mesh = await connect(withStore({ kv: link.url }));
    const text = "x".repeat(PAGE_BYTES / 8);
    const numbers = Array.from({ length: 26 }, (_, n) => n + 10);
    for (const n of numbers) await mesh.use(pages).set(`${n}`, { n, text: n % 9 === 0 ? "" : text });
    await (store.kv as Db).index("pages", "n");
    // PostgreSQL sends bytes as hex.
    const most = 1.2 * PAGE_BYTES * (isPostgres ? 2 : 1);
    const readers: AsyncIterable<{ readonly key: string }>[] = [
      store.kv.list("pages/"),
      store.kv.dump!(),
      mesh.use(pages).find({ order: "n" }),
      mesh.use(pages).find({ where: { n: { from: 0 } } }),
      mesh.use(pages).find({ where: { n: { in: numbers } } }),
    ];
    for (const entries of readers) {
      const found: number[] = [];
      link.received = 0;
      for await (const { key } of entries) {
        assert.ok(
          link.received < most,
          `${link.received} bytes before ${key} in reader ${readers.indexOf(entries)}`,
        );
        link.received = 0;
        if (!key.startsWith("muon.")) found.push(Number(key.slice(-2)));
      }
      assert.deepEqual(found, numbers);
    }
    const values = await mirror(store.kv, "pages/");
    assert.deepEqual([...values.values()].map((value) => JSON.parse(value).n), numbers);
    await store.kv.commit([
      { key: "pages/35", value: null },
      ...numbers.slice(0, 12).flatMap((n) => put(`pages/${n}`, text)),
    ]);
    await until(
      () => values.size === 25 && [...values.values()].filter((value) => value === text).length === 12,
      { despiteErrors: true },
    );
  });

  hostedTest("a dump, a watch and writes outlast the server's idle timeouts", async ({ url }) => {
    await using store = await openStore(url);
    await store.kv.commit(Array.from({ length: 300 }, (_, n) => put(`k/${n}`)).flat());
    const values = await mirror(store.kv, "w/");
    let dumped = 0;
    for await (const { key } of store.kv.dump!()) {
      if (key.startsWith("muon.") || dumped++ > 0) continue;
      await sleep(2_500);
      await store.kv.commit(put("w/later"));
    }
    assert.equal(dumped, 300);
    await until(() => values.has("w/later"));
  });

  hostedTest("a dump fails if its connection is lost", async ({ url, run }) => {
    await using store = await openStore(url);
    await store.kv.commit(Array.from({ length: 300 }, (_, n) => put(`k/${n}`)).flat());
    const entries = store.kv.dump!() as AsyncGenerator<unknown>;
    await entries.next();
    if (isPostgres) {
      await run("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'shop'");
    } else {
      for (
        const { id } of await run("SELECT id AS id FROM information_schema.processlist WHERE user = 'shop'")
      ) {
        // The store may have closed an unused connection meanwhile.
        await run(`KILL ${id}`).catch((error) => assert.equal(error.code, "ER_NO_SUCH_THREAD"));
      }
    }
    await assert.rejects(Array.fromAsync(entries), /connection of a dump was lost/);
  });

  hostedTest("a new index waits for an open transaction, and other statements do not", async (database) => {
    await allowIndexes(database);
    await using store = await openStore(database.url);
    await store.kv.commit(put("sales/1", '{"cents":1}'));
    await using other = await database.connect();
    await other.run(`BEGIN; ${isPostgres ? "UPDATE muon_kv SET expires = NULL" : "SELECT * FROM muon_kv"}`);
    const waits = isPostgres
      ? "SELECT 1 FROM pg_locks WHERE NOT granted AND locktype = 'relation'"
      : "SELECT 1 FROM information_schema.processlist WHERE state = 'Waiting for table metadata lock'";
    const observe = async (): Promise<number> => {
      let blocked = 0;
      for (let look = 0; look < 50; look++) {
        blocked += Math.min(1, (await database.run(waits)).length);
        await sleep(50);
      }
      await store.kv.commit(put("carts/1"));
      await other.run("COMMIT");
      return blocked;
    };
    const [blocked] = await Promise.all([observe(), (store.kv as Db).index("sales", "cents")]);
    assert.ok(blocked < 25, `the table was blocked at ${blocked} of 50 looks`);
    const indexes = isPostgres
      ? "SELECT 1 FROM pg_index WHERE indrelid = 'muon_kv'::regclass AND indexprs IS NOT NULL AND indisvalid"
      : "SELECT DISTINCT index_name FROM information_schema.statistics WHERE index_comment = 'sales/cents'";
    assert.equal((await database.run(indexes)).length, 1);
  });

  hostedTest("the server is reached over its Unix socket", async ({ server, run }) => {
    const overTcp = isPostgres
      ? "SELECT 1 FROM pg_stat_activity WHERE usename = 'shop' AND client_addr IS NOT NULL"
      : "SELECT 1 FROM information_schema.processlist WHERE user = 'shop' AND host LIKE '%:%'";
    await until(async () => (await run(overTcp)).length === 0, { despiteErrors: true });
    const path = encodeURIComponent(server.setup.folder + (isPostgres ? "" : "/socket"));
    const places = isPostgres ? [`${path}:${server.port}/postgres`] : [
      `${path}/test`,
      `${path}/test?max=1`,
      `localhost:${server.port}/test?socket=${path}`,
      `localhost:${server.port}/test?socketPath=${path}`,
    ];
    for (const place of places) {
      await using store = await openStore(`${engine}://shop:secret@${place}`);
      assert.ok(await store.kv.commit(put("a")));
      assert.equal((await run(overTcp)).length, 0);
    }
  });

  return hostedTest;
}
