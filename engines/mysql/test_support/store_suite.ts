/**
 * The tests of the store `mysql`, for MariaDB and for MySQL.
 *
 * @module
 */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createConnection as dial, createServer } from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import { type Connection, createConnection } from "mysql2/promise";
import { z } from "zod";
import { connect, createService } from "../../../mod.ts";
import type { Db, DbValue } from "../../../os/store/db.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { compileQuery, cursorPositionOf } from "../../../os/store/internal/query.ts";
import type { KvStep } from "../../../os/store/kv.ts";
import { kv, table } from "../../../os/mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { testDb } from "../../../testing/conformance/db.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { pathOf, without } from "../../../tools/programs.ts";
import { binaryOf, ROOT } from "../../../tools/runtimes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { SERVERS } from "../../../tools/servers/servers.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { spawnProgram } from "../../../tests/support/processes.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import {
  checkChoiceOfIndex,
  checkCompoundReads,
  checkLongTexts,
  checkSlowQueryWarning,
  checkUnsortedWarnings,
  fillOrders,
} from "../../../tests/support/suites/compound_indexes.ts";
import { checkListReads } from "../../../tests/support/suites/list_reads.ts";
import { testFaults } from "../../../tests/support/suites/store_faults.ts";
import { sharedServers, testStore, withStore } from "../../../tests/support/stores.ts";

const put = (key: string, value = "1"): KvStep[] => [{ key, value: utf8(value) }];
const sales = table("sales", z.object({ cents: z.number() }), { index: ["cents"] });

/** A database of its own, with a connection as `root`. */
interface Database extends AsyncDisposable {
  readonly name: string;
  readonly url: string;
  /** Returns the first value of a result. */
  sql(statement: string): Promise<unknown>;
}

/** Runs the conformance suites and what is special to this store, or the tests that take long. */
export function testMysql(engine: "mariadb" | "mysql", part: "quick" | "slow"): void {
  const [quick, slow] = ["quick", "slow"].map((one) => one === part ? test : () => {}) as [
    typeof test,
    typeof test,
  ];
  const { serverOf, suiteOf } = sharedServers();
  let databases = 0;

  async function newDatabase(): Promise<Database> {
    const name = `test${++databases}`;
    const { url, port } = await serverOf(engine);
    const root: Connection = await createConnection({
      ...{ host: "127.0.0.1", port, user: "root", multipleStatements: true, rowsAsArray: true },
    });
    await root.query(`CREATE DATABASE ${name}; USE ${name}`);
    return {
      name,
      url: url.replace(/test$/, name),
      sql: async (statement) => Object((await root.query(statement))[0])[0]?.[0],
      [Symbol.asyncDispose]: () => root.end(),
    };
  }

  if (part === "quick") {
    testStore(suiteOf(engine));
    testDb({ ...suiteOf(engine), ttl: 20 });
  } else testFaults(engine);

  describe(`the store mysql in ${engine} (${part})`, { skip: without(engine) }, () => {
    quick("an open write delays only its own keys, and a watch reports it when it commits", async () => {
      await using database = await newDatabase();
      await using early = await openStore(database.url);
      await using late = await openStore(database.url);
      const values = await mirror(late.kv, "w/");
      // The trigger holds a write back after it has got its revision.
      await database.sql(`CREATE TRIGGER hold AFTER INSERT ON muon_kv FOR EACH ROW
        SET @held = IF(NEW.key = 'w/early', GET_LOCK('hold', 60), 0); DO GET_LOCK('hold', 0)`);
      const held = early.kv.commit(put("w/early"));
      await until(
        () => database.sql("SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'"),
        { despiteErrors: true },
      );
      await early.kv.commit(put("w/same process"));
      const revision = await late.kv.commit(put("w/late"));
      await until(() => values.size === 2);
      await database.sql("DO RELEASE_LOCK('hold')");
      assert.ok((await held)! < revision!);
      await until(() => values.has("w/early"));
    });

    quick("a far page with a common value does not read the whole table", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      const db = store.kv as Db;
      for (let first = 0; first < 3_000; first += 500) {
        await db.commit(
          Array.from({ length: 500 }, (_, at) => first + at).flatMap((n) =>
            put(`sales/${n}`, JSON.stringify({ paid: n % 50 !== 0, cents: n }))
          ),
        );
      }
      for (const field of ["paid", "cents"]) await db.index("sales", field);
      const all = await Array.fromAsync(db.list("sales/"));
      const readSoFar = async () =>
        Number(
          await database.sql(
            `SELECT SUM(variable_value) FROM ${
              engine === "mysql" ? "performance_schema" : "information_schema"
            }.global_status WHERE variable_name IN ('Handler_read_next', 'Handler_read_prev')`,
          ),
        );
      for (const [paid, offset] of [[true, 400], [false, 30], [false, 50]] as const) {
        const query = compileQuery("sales", { where: { paid }, order: "-cents", limit: 20, offset });
        const before = await readSoFar();
        assert.deepEqual(await db.find(query), searchEntries(all, query));
        const read = await readSoFar() - before;
        assert.ok(read < 1_500, `the page at ${offset} has read ${read} rows`);
      }
    });

    quick("an index of several fields serves its queries, and a query without it names it", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      await fillOrders(store.kv as Db);
      await checkSlowQueryWarning(withStore({ kv: database.url }));
      const status = `${engine === "mysql" ? "performance_schema" : "information_schema"}.global_status`;
      const readSoFar = async () =>
        Number(
          await database.sql(
            `SELECT SUM(variable_value) FROM ${status} WHERE variable_name IN ('Handler_read_next', 'Handler_read_prev')`,
          ),
        );
      for (const check of [checkCompoundReads, checkChoiceOfIndex]) {
        await check(store.kv as Db, async (work) => {
          const before = await readSoFar();
          await work();
          return { rows: await readSoFar() - before };
        });
      }
    });

    quick("a slow loop or count names its index or order, once", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      await fillOrders(store.kv as Db);
      await checkUnsortedWarnings(withStore({ kv: database.url }), { indexesLists: false });
    });

    quick("an index of several fields takes texts of any length", async () => {
      await using database = await newDatabase();
      await checkLongTexts(database.url, { sortsLongTexts: false });
    });

    quick("a query with a list reads about as many rows as it returns", async () => {
      await using database = await newDatabase();
      const counter = engine === "mysql" ? "Innodb_rows_read" : "Rows_read";
      const status = `${engine === "mysql" ? "performance_schema" : "information_schema"}.global_status`;
      async function meter() {
        // Sample every page. From the default of 20 random pages, MariaDB sometimes takes the table for so small that it
        // prefers a scan to the index for 1,000 values.
        await database.sql("ALTER TABLE muon_kv STATS_SAMPLE_PAGES = 65535");
        await database.sql("ANALYZE TABLE muon_kv");
        const select = `SELECT variable_value FROM ${status} WHERE variable_name = '${counter}'`;
        return async () => Number(await database.sql(select));
      }
      // The server also counts each entry of an index, the entry after those of each value, and each row again after a sort.
      await checkListReads(database.url, { rows: 30_000, meter, factor: 5 });
    });

    quick("commits that share keys in opposite orders succeed, and no revision comes twice", async () => {
      await using database = await newDatabase();
      await using one = await openStore(database.url);
      await using two = await openStore(database.url);
      const values = await mirror(one.kv, "");
      const revisions = await Promise.all([one, two, one, two].map(async ({ kv }, side) => {
        const own = [];
        for (let n = 0; n < 30; n++) {
          const steps = [..."abcdef"].flatMap((key) => put(`${key}/${n % 5}`));
          own.push(await kv.commit(side % 2 ? steps : steps.reverse()), await kv.commit(put(`${side}/${n}`)));
        }
        return own;
      }));
      assert.equal(new Set(revisions.flat()).size, 240);
      await until(() => values.size === 150);
    });

    quick("revisions grow after the server's clock was set back, and old rows are removed", async () => {
      await using database = await newDatabase();
      await using before = await openStore(database.url);
      for (const key of ["old", "recent", "highest"]) await before.kv.commit(put(key));
      await before.kv.commit(["old", "recent", "highest"].map((key) => ({ key, value: null })));
      await database.sql(`UPDATE muon_kv SET expires = 1 WHERE \`key\` IN ('old', 'highest');
        UPDATE muon_kv SET revision = revision + 1e10 WHERE \`key\` = 'highest'`);
      await using after = await openStore(database.url);
      await after.kv.commit([]);
      // The row without a key has the store's origin, and is written in the background.
      const keys =
        "SELECT CONVERT(GROUP_CONCAT(`key` ORDER BY `key`) USING utf8mb4) FROM muon_kv WHERE `key` <> ''";
      await until(async () => await database.sql(keys) === "highest,recent", { despiteErrors: true });
      const highest = await database.sql("SELECT MAX(revision) FROM muon_kv") as number;
      assert.ok((await after.kv.commit(put("new")))! > highest);
    });

    quick("a commit whose response is lost is not repeated, and is no failed condition", async () => {
      await using database = await newDatabase();
      const { port } = await serverOf(engine);
      const proxy = createServer((client) => {
        const upstream = dial({ host: "127.0.0.1", port });
        let loses = false;
        client.on("data", (data) => {
          loses = data.includes("lost") || data.includes(Buffer.from("lost").toString("hex"));
          upstream.write(data);
        });
        upstream.on("data", (data) => loses ? client.destroy() : client.write(data));
        client.on("error", () => {}).on("close", () => upstream.end());
        upstream.on("error", () => {}).on("close", () => client.destroy());
      }).listen(0, "127.0.0.1");
      await once(proxy, "listening");
      try {
        const url = database.url.replace(`${port}`, `${(proxy.address() as AddressInfo).port}`);
        await using store = await openStore(`${url}?ssl-mode=DISABLED`);
        await using direct = await openStore(database.url);
        for (const value of ["new", "changed"]) {
          const revision = (await direct.kv.get("lost"))?.revision ?? 0;
          await assert.rejects(store.kv.commit([{ ...put("lost", value)[0]!, revision }]), {
            status: "unavailable",
            message: /unknown whether/,
          });
          await until(async () => (await direct.kv.get("lost"))?.value.length === value.length, {
            despiteErrors: true,
          });
        }
      } finally {
        proxy.close();
      }
    });

    slow("keys that a collation takes for the same stay apart, and values have a limit", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      const keys = ["k/A", "k/a", "k/a ", "k/a'\\", "k/ä", `k/${"é".repeat(255)}`];
      for (const key of keys) assert.ok(await store.kv.commit([{ ...put(key)[0]!, revision: 0 }]));
      assert.deepEqual(await Array.fromAsync(store.kv.list("k/"), ({ key }) => key), keys);
      const { maxValue } = store.kv.can;
      assert.equal(maxValue, await database.sql("SELECT @@max_allowed_packet") as number / 4);
      const value = utf8(JSON.stringify({ text: "x".repeat(maxValue - 11) }));
      assert.ok(await store.kv.commit([{ key: "a", value }]));
      await assert.rejects(store.kv.commit([{ key: "b", value }, { key: "c", value }]), {
        status: "resource_exhausted",
        message: /max_allowed_packet/,
      });
    });

    slow("searches find what a search in memory finds, whatever the values", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      const db = store.kv as Db;
      const random = seeded(7);
      const pick = <T>(all: readonly T[]): T => all[Math.floor(random.next() * all.length)]!;
      const numbers = [0, -0, 5e-324, -Number.MAX_VALUE, Number.MAX_VALUE, 2 ** 53, 0.1 + 0.2, -1, -2];
      const texts = ["", " ", "a", "a ", "A", "\x01", "\x01\x02", "\x02", "b=", "😀", "é".repeat(512)];
      const values: DbValue[] = [null, ...numbers, ...texts];
      const deep = JSON.parse(`${"[".repeat(200)}${"]".repeat(200)}`);
      const long = ["1", "2"].map((end) => "é".repeat(600) + end);
      await db.commit(Array.from({ length: 200 }, (_, n) => {
        const row = { deep, ab: 1, a: pick([...values, undefined, true]), b: pick(values), c: pick(long) };
        return put(`t/${n}`, JSON.stringify(row))[0]!;
      }));
      const all = await Array.fromAsync(db.list("t/"));
      for (const indexed of [false, true]) {
        for (const field of indexed ? "abc" : "") await db.index("t", field);
        for (let n = 0; n < 60; n++) {
          const where = pick([
            { a: pick(values) },
            { a: { in: [pick(values), pick(values)] }, c: pick(long) },
            { b: { from: pick(numbers) } },
            { b: { to: pick(texts) }, c: { from: long[1]! } },
          ]);
          const query = compileQuery("t", {
            where,
            order: pick([undefined, "a", "-a", "b", "-b"]),
            limit: 20,
          });
          const expected = searchEntries(all, query);
          assert.deepEqual(await db.find(query), expected, JSON.stringify(query));
          const next = { ...query, after: expected[0] && cursorPositionOf(expected[0], query) };
          assert.deepEqual(await db.find(next), searchEntries(all, next), JSON.stringify(next));
        }
      }
    });

    slow("a query reads few rows if an index suits it, and works after the index is gone", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      const db = store.kv as Db;
      for (let n = 0; n < 5_000; n += 1_000) {
        await db.commit(Array.from({ length: 1_000 }, (_, at) => {
          const row = { status: at % 3, cents: (n + at) * 7_919 % 5_003 };
          return put(`sales/${n + at}`, JSON.stringify(row))[0]!;
        }));
      }
      await using other = await openStore(database.url);
      await Promise.all(
        ["status", "cents"].flatMap((field) => [db, other.kv as Db].map((one) => one.index("sales", field))),
      );
      const all = await Array.fromAsync(db.list("sales/"));
      const reads = async () => {
        const from = engine === "mysql" ? "performance_schema" : "information_schema";
        return Number(
          await database.sql(`SELECT SUM(variable_value) FROM ${from}.global_status
            WHERE variable_name IN ('Handler_read_key', 'Handler_read_next', 'Handler_read_prev')`),
        );
      };
      const queries = [
        { where: { cents: { from: 4_990 } } },
        { where: { cents: { from: 9 } } },
        { where: { status: 1 } },
        { order: "cents" },
        { order: "-status" },
        { where: { status: 1, cents: { in: [5, 6, 7, 8, 9, 10] } }, order: "-status" },
      ].map((query) => compileQuery("sales", { ...query, limit: 20 }));
      for (const query of queries) {
        const middle = searchEntries(all, { ...query, limit: 1_000 }).at(-1)!;
        for (const page of [query, { ...query, after: cursorPositionOf(middle, query) }]) {
          const before = await reads();
          assert.deepEqual(await db.find(page), searchEntries(all, page));
          const read = await reads() - before;
          assert.ok(read > 0 && read < 200, `${read} rows for ${JSON.stringify(page)}`);
        }
      }
      await database.sql("DROP TABLE muon_kv");
      await db.commit(put("sales/1", '{"cents":5000}'));
      assert.equal((await db.find(queries[0]!)).length, 1);
    });

    slow(
      "an account that may not create anything uses a table that exists, and logs the SQL of an index",
      async () => {
        await using database = await newDatabase();
        await database.sql(`CREATE USER app@'127.0.0.1' IDENTIFIED BY 'hunter2';
        GRANT SELECT, INSERT, UPDATE, DELETE ON ${database.name}.* TO app@'127.0.0.1'`);
        const start = (url: string) =>
          createService({ ...withStore({ kv: url }), name: "shop", uses: [sales] }).start();
        const url = database.url.replace("root", "app:hunter2");
        const says = (what: RegExp) => ({ message }: Error) =>
          what.test(message) && !message.includes("hunter");
        await assert.rejects(start(url), says(/CREATE command denied.*muon sql store --dialect mysql/));
        await assert.rejects(start(url.replace("hunter2", "hunter3")), says(/Access denied for user 'app'/));
        await assert.rejects(start(`${database.url}x`), says(/Unknown database/));
        await using owner = await openStore(database.url);
        // The first operation creates the table.
        await owner.kv.get("sales/1");
        const lines: string[] = [];
        await using mesh = await connect({
          ...withStore({ kv: url }),
          log: lineLogger((line) => lines.push(line)),
        });
        await mesh.use(sales).set("1", { cents: 5 });
        assert.equal(await mesh.use(sales).count({ where: { cents: 5 } }), 1);
        await until(() =>
          /an index is missing.*Run as the owner: ALTER TABLE muon_kv ADD COLUMN/.test(lines.join())
        );
        await database.sql(/Run as the owner: (.*NONE)/.exec(lines.join())![1]!);
        await using app = await openStore(url);
        await (app.kv as Db).index("sales", "cents");

        const values = await mirror(app.kv, "w/");
        await database.sql("SET GLOBAL read_only = ON");
        try {
          await using replica = await openStore(url);
          assert.ok(await replica.kv.get("sales/1"));
          await assert.rejects(replica.kv.commit(put("w/refused")), {
            status: "unavailable",
            message: /read.only.*execute this statement$/,
          });
          await owner.kv.commit(put("w/replicated"));
          await until(() => [...values.keys()].join() === "w/replicated", { despiteErrors: true });
        } finally {
          await database.sql("SET GLOBAL read_only = OFF");
        }
      },
    );

    quick(
      "each namespace has a table, whose view the mysql client reads",
      { skip: without("mariadb") },
      async () => {
        await using database = await newDatabase();
        for (const namespace of [undefined, "blue-1"]) {
          await using mesh = await connect({ ...withStore({ kv: database.url }), namespace });
          const notes = mesh.use(kv("notes", z.object({ text: z.string() })));
          assert.equal(await notes.get("é"), undefined);
          await notes.set("é", { text: `😀 ${namespace}` });
          await notes.set("deleted", { text: "" });
          await notes.delete("deleted");
        }
        await using store = await openStore(database.url);
        await store.kv.commit(put("muon.auth/secrets/key"));
        const { port } = await serverOf(engine);
        const read = (view: string) =>
          execFileSync(join(pathOf("mariadb"), "../../bin/mysql"), [
            ...[
              "--no-defaults",
              "-h127.0.0.1",
              `-P${port}`,
              "-uroot",
              "--default-character-set=utf8mb4",
              "-N",
            ],
            ...[
              database.name,
              "-e",
              `SELECT bucket, name, JSON_VALUE(value, '$.text'), expires FROM ${view}`,
            ],
          ], { encoding: "utf8" });
        assert.equal(read("muon_kv_entries"), "notes\té\t😀 undefined\tNULL\n");
        assert.equal(read("muon_blue_1_kv_entries"), "notes\té\t😀 blue-1\tNULL\n");
      },
    );

    slow("a Bun binary writes, and ends by itself", async () => {
      await using database = await newDatabase();
      const cwd = (await serverOf(engine)).setup.folder;
      const source = join(ROOT, "tests/fixtures/counter.ts");
      execFileSync(binaryOf("bun"), ["build", "--compile", source, "--outfile", "counter"], {
        cwd,
        stdio: "pipe",
      });
      await using program = spawnProgram(join(cwd, "counter"), {
        cwd,
        args: ["5"],
        env: { MUON_KV: database.url },
      });
      assert.equal(await program.exited, 0, program.stderr);
      assert.equal(await database.sql("SELECT value FROM muon_kv_entries WHERE name = 'shared'"), "5");
    });

    quick("a burst of writes asks only once whether the server has TLS", async () => {
      await using database = await newDatabase();
      await using store = await openStore(database.url);
      const from = engine === "mysql" ? "performance_schema" : "information_schema";
      const aborted = async () =>
        Number(
          await database.sql(
            `SELECT variable_value FROM ${from}.global_status WHERE variable_name = 'Aborted_connects'`,
          ),
        );
      const before = await aborted();
      await Promise.all(Array.from({ length: 100 }, (_, n) => store.kv.commit(put(`k/${n}`))));
      // By default, a server blocks a host after 100 in a row.
      assert.ok(await aborted() - before < 5);
    });

    quick("a table of a later format is refused", async () => {
      await using database = await newDatabase();
      await database.sql("CREATE TABLE muon_kv (other int) COMMENT 'muon_format_2'");
      await assert.rejects(openStore(database.url), /later version of muon, in format 2/);
    });

    slow("TLS is used if the server has it, and a demand for it is kept", async () => {
      await using server = await startServer(engine, {
        kind: {
          command(setup) {
            const pems = { ca: CA_CERT, cert: SERVER_CERT, key: SERVER_KEY };
            const files = Object.entries(pems).map(([name, pem]) => {
              writeFileSync(join(setup.folder, name), pem);
              return `--ssl-${name}=${join(setup.folder, name)}`;
            });
            return [...SERVERS[engine].command(setup), ...files, "--require-secure-transport=ON"];
          },
        },
      });
      const open = async (url: string) => {
        await using store = await openStore(url);
        assert.ok(await store.kv.commit(put("a")));
      };
      const ca = `ssl-ca=${join(server.setup.folder, "ca")}`;
      await open(server.url);
      await open(`${server.url}?${ca}`);
      await open(`${server.url.replace("127.0.0.1", "localhost")}?ssl-mode=VERIFY_IDENTITY&${ca}`);
      await assert.rejects(open(`${server.url}?ssl-mode=DISABLED`), /Access denied|insecure transport/);
      await assert.rejects(open(`${server.url}?ssl-mode=VERIFY_CA`), /certificate/);
      await assert.rejects(open(`${server.url}?ssl-mode=VERIFY_IDENTITY&${ca}`), /name of the host/);
      // MySQL makes itself a certificate.
      if (engine === "mysql") return;
      await assert.rejects(open(`${(await serverOf(engine)).url}?ssl-mode=REQUIRED`), /not support secure/);
    });
  });
}
