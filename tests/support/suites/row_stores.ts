/**
 * The tests that Cassandra and Elasticsearch share.
 *
 * @module
 */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, type Mesh, type MeshOptions, type Resource } from "../../../mod.ts";
import { databases } from "../../../os/db/databases.ts";
import type { Db, DbValue } from "../../../os/store/db.ts";
import { searchEntries } from "../../../os/store/internal/memory_search.ts";
import { type AnyQuery, compileQuery, cursorPositionOf } from "../../../os/store/internal/query.ts";
import { byUtf8, type KvEntry } from "../../../os/store/kv.ts";
import { type Table, table } from "../../../os/mod.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { testDb } from "../../../testing/conformance/db.ts";
import { type KvSuite, testKv } from "../../../testing/conformance/kv.ts";
import { inMemory } from "../../../testing/in_memory.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { binaryOf, currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import type { Server } from "../../../tools/servers/server.ts";
import { breakableLink } from "../fakes/breakable_link.ts";
import { recovered } from "../faulty_store.ts";
import { runMuon } from "../run_muon.ts";
import { harnessOf, withStore } from "../stores.ts";

/** The table of these tests. */
export const sales: Resource<Table<{ cents: number }>> = table("sales", z.object({ cents: z.number() }), {
  index: ["cents"],
});

/** Connects a mesh to a database. */
export function meshOn(db: string, more: MeshOptions = {}): Promise<Mesh> {
  return connect({ ...withStore({ kv: "memory:", db }), ...more });
}

/** Returns the store of a mesh. */
export function dbOf(mesh: Mesh): Promise<Db> {
  return mesh.use(databases).of("").open() as Promise<Db>;
}

/** Options of {@link testRowStore}. */
export interface RowStore extends Pick<KvSuite, "name" | "skip" | "ttl"> {
  /** Returns the server. */
  readonly server: () => Promise<Server>;
  /** Returns the URL of an empty database. Its path is the keyspace or the prefix. */
  readonly empty: () => Promise<string>;
  /** Drops the table `sales` of that database, as its owner would. */
  readonly drop: () => Promise<unknown>;
}

/** Runs the conformance suites, and the tests of faults and of the tools. */
export function testRowStore({ server, empty, drop, ...suite }: RowStore): void {
  const create = async () => harnessOf({ db: await empty() });
  testKv({ ...suite, create });
  testDb({ ...suite, create });

  describe(`rows in ${suite.name}`, { skip: suite.skip }, () => {
    test("a page of large rows ends near its limit in bytes, and a list has them all", async () => {
      await using harness = await create();
      const db = harness.there as Db;
      const value = utf8(JSON.stringify({ text: "x".repeat(200_000) }));
      for (let n = 0; n < 40; n++) await harness.here.commit([{ key: `t/${n}`, value }]);
      const { length } = await db.find({ table: "t", where: [], limit: 256, bytes: 1e6 });
      assert.ok(length >= 5 && length <= 16, `the page has ${length} rows`);
      assert.equal((await db.find({ table: "t", where: [], limit: 256 })).length, 40);
      assert.equal(new Set(await Array.fromAsync(db.list("t/"), ({ key }) => key)).size, 40);
    });

    test("random queries return what memory returns, also for rows of a writer that knows no index", async () => {
      const random = seeded(33);
      const pick = <T>(all: readonly T[]): T => all[Math.floor(random.next() * all.length)]!;
      const texts = ["", "1", "a", "A", "a ", "é", "😀", "\uff5e", "x".repeat(1_024)];
      const numbers = [-1e300, -1, -0, 0, 5e-324, 0.1, 1, 2 ** 53];
      const values: DbValue[] = [null, ...texts, ...numbers];
      await using harness = await create();
      const db = harness.there as Db;
      const entries: KvEntry[] = [];
      const write = async (key: string) => {
        const part = () => pick([...values, undefined, true, [1], { a: 1 }, "x".repeat(40_000)]);
        const value = utf8(JSON.stringify({ a: part(), _id: part() }));
        entries.push({ key, value, revision: (await harness.here.commit([{ key, value }]))! });
      };
      for (let n = 0; n < 40; n++) await write(`t/${pick(texts).slice(0, 9)}${n}`);
      for (const field of ["a", "_id"]) await db.index("t", field);
      for (const key of [".", "..", "a/b", "?#%", ..."0123456789"]) {
        await write(`t/-${key}`.replace("-.", "."));
      }
      const condition = () => {
        const ends = db.can.textRanges === false ? numbers : pick<DbValue[]>([numbers, texts.slice(0, -1)]);
        const list = { in: [pick(values), pick(values), pick(values)] };
        const range = { from: pick(ends), to: pick(ends) };
        return pick([pick(values), list, range, { from: pick(ends) }, { to: pick(ends) }, {
          ...list,
          ...range,
        }]);
      };
      for (let n = 0; n < 120; n++) {
        const where = pick([{}, { a: condition() }, { _id: condition() }, {
          a: condition(),
          _id: condition(),
        }]);
        const order = db.can.order === false ? undefined : pick([undefined, "a", "-a", "-_id"]);
        const query = compileQuery("t", { where, order } as AnyQuery);
        const found: KvEntry[] = [];
        for (let after = query.after;; after = cursorPositionOf(found.at(-1)!, query)) {
          const page = await db.find({ ...query, limit: 7, after });
          found.push(...page);
          if (page.length < 7) break;
        }
        if (db.can.keyOrder === false) found.sort((a, b) => byUtf8(a.key, b.key));
        const said = JSON.stringify(query).replace(/x{99,}/g, "x…");
        const expected = searchEntries(entries, query);
        const brief = (all: KvEntry[]) =>
          all.map(({ key, revision, value }) => [key, revision, value.length]);
        assert.deepEqual(brief(found), brief(expected), said);
        assert.equal(await db.count(query), expected.length, said);
      }
    });

    test("values come back byte for byte, whatever their JSON", async () => {
      await using harness = await create();
      const deep = `{"a":${"[".repeat(2_000)}${"]".repeat(2_000)}}`;
      const names = ["muon", "muon.key", "_source", "", " ", "a..b", "__proto__"].map((name) =>
        `{"${name}":1}`
      );
      const others = [
        '{"a": 1.0}',
        '{"b":1,"2":1}',
        '{"a":12345678901234567890}',
        '{"a":1e999}',
        '{"a":"\\ud800"}',
      ];
      for (const json of [deep, ...names, ...others, '{"a":{"":{"b..":1}}}', "{}", "[]", "null"]) {
        await harness.here.commit([{ key: "t/v", value: utf8(json) }]);
        assert.equal(text((await harness.there.get("t/v"))!.value), json);
      }
    });

    test("namespaces and similar names of tables are kept apart, and list finds all tables", async () => {
      const url = await empty();
      await using plain = await meshOn(url);
      await using staging = await meshOn(url, { namespace: "staging" });
      const keys = ["A/1", "a", "a.b/1", "a/1", "a_b/1", "b", `${"long".repeat(32)}/1`, "staging__a/1"];
      for (const key of keys) await (await dbOf(plain)).commit([{ key, value: utf8("1") }]);
      await (await dbOf(staging)).commit([{ key: "a/2", value: utf8("2") }]);
      const listed = async (mesh: Mesh, after?: string) =>
        await Array.fromAsync((await dbOf(mesh)).list("", { after }), ({ key }) => key);
      const all = await listed(plain);
      assert.deepEqual((await dbOf(plain)).can.keyOrder === false ? all.toSorted() : all, keys);
      for (const [at, key] of all.entries()) assert.deepEqual(await listed(plain, key), all.slice(at + 1));
      assert.deepEqual(await listed(staging), ["a/2"]);
    });

    test("a table that is dropped is empty, and gets its indexes again whoever writes next", async () => {
      const url = await empty();
      await using mesh = await meshOn(url);
      await using other = await meshOn(url);
      const [rows, where] = [mesh.use(sales), { cents: 5 }];
      await recovered(() => rows.count());
      for (const writer of [undefined, rows, other.use(table("sales", z.object({ cents: z.number() })))]) {
        await recovered(() => rows.set("old", where));
        assert.ok(await recovered(() => rows.get("old")) && await recovered(() => rows.count({ where })));
        await drop();
        assert.equal(await rows.get("old"), undefined);
        for (const key of ["a", "b"]) await writer?.set(key, where);
        assert.equal(await recovered(() => rows.count({ where })), writer ? 2 : 0);
        assert.equal((await Array.fromAsync(rows.find({ where }))).length, writer ? 2 : 0);
      }
    });

    test("clients that first use a table together all succeed", async () => {
      const url = await empty();
      const meshes = await Promise.all(Array.from({ length: 5 }, () => meshOn(url)));
      try {
        const dbs = await Promise.all(meshes.map(dbOf));
        for (const name of ["a", "b", "c", "d"]) {
          await Promise.all(dbs.map(async (db, n) => {
            await db.commit([{ key: `${name}/${n}`, value: utf8('{"n":1}') }]);
            await db.index(name, "n");
          }));
          assert.equal(await dbs[0]!.count(compileQuery(name, { where: { n: 1 } } as AnyQuery)), 5);
        }
      } finally {
        for (const mesh of meshes) await mesh[Symbol.asyncDispose]();
      }
    });

    test("a new index keeps the revisions and the expiries of the rows", async () => {
      await using harness = await create();
      const revision = await harness.here.commit([{ key: "t/a", value: utf8('{"n":1}'), ttl: 600_000 }]);
      await (harness.there as Db).index("t", "n");
      const [entry] = await Array.fromAsync(harness.here.dump!());
      assert.ok(entry!.revision === revision && entry!.ttl! > 300_000);
      assert.ok(await harness.here.commit([{ key: "t/a", value: utf8("{}"), revision }]));
    });

    test("an entry that has expired fulfils no condition on its revision", async () => {
      await using harness = await create();
      const revision = await harness.here.commit([{ key: "t/a", value: utf8("1"), ttl: 1 }]);
      await until(async () => await harness.there.get("t/a") === undefined, { despiteErrors: true });
      for (const value of [utf8("2"), null]) {
        assert.equal(await harness.there.commit([{ key: "t/a", value, revision }]), undefined);
      }
    });

    test("a write whose response is lost is unknown, and never a failed condition", async () => {
      const [url, { port, address }] = [await empty(), await server()];
      let loses = false;
      const link = await breakableLink(port, () => loses && (loses = false, link.cut()));
      try {
        await using direct = await meshOn(url);
        await using mesh = await meshOn(url.replace(address, link.address));
        const [rows, truth] = [mesh.use(sales), direct.use(sales)];
        const db = await dbOf(mesh);
        const commit = db.commit.bind(db);
        for (const change of ["create", "replace", "delete"]) {
          // The statements are prepared now, so that the first response in a commit is that of the write.
          await recovered(async () => {
            await rows.delete("warm", { revision: (await rows.set("warm", { cents: 0 })).revision });
          });
          const revision = (await truth.entry("1"))?.revision ?? 0;
          // The loss begins with the commit, because a `set` with a revision first reads its entry.
          db.commit = (steps, options) => {
            db.commit = commit;
            loses = true;
            return commit(steps, options);
          };
          await assert.rejects(
            change === "delete" ? rows.delete("1", { revision }) : rows.set("1", { cents: 1 }, { revision }),
            { status: "unavailable", message: /unknown whether the write has happened/ },
          );
          assert.notEqual((await recovered(() => rows.entry("1")))?.revision ?? 0, revision);
        }
      } finally {
        link.kill();
      }
    });

    test("--db registry:NAME finds it", async () => {
      const { protocol, username, password, host, pathname } = new URL(await empty());
      const name = pathname.slice(1);
      const login = { db_user: username, db_password: password };
      const settings = { kv: "memory:", db: `registry:${name}`, db_hosts: host, ...login };
      await using mesh = await meshOn("", { ...inMemory({ isolated: true }), settings });
      const nodes = [{ id: "1", address: host, metadata: { driver: protocol.slice(0, -1) } }];
      const record = { name: `go.micro.db.${name}`, version: "latest", metadata: {}, endpoints: [], nodes };
      await mesh.registry.register(record, { ttl: 600_000 });
      await recovered(() => mesh.use(sales).set("1", { cents: 5 }));
      assert.equal(await recovered(() => mesh.use(sales).count({ where: { cents: 5 } })), 1);
    });

    test("muon store copies rows out and in, with their expiries", async () => {
      const [url, folder] = [await empty(), mkdtempSync(join(tmpdir(), "muon-rows-"))];
      const [file, sqlite] = [join(folder, "backup.jsonl"), `sqlite:${join(folder, "kv.db")}`];
      const store = async (...words: string[]) => {
        const { code, text } = await runMuon([
          "store",
          ...words,
          "--registry=memory",
          "--broker=memory",
          "--kv=memory:",
        ]);
        assert.equal(code, 0, text);
      };
      try {
        await using mesh = await meshOn(url);
        await recovered(() => mesh.use(sales).set("1", { cents: 1 }));
        await mesh.use(sales).set("2", { cents: 2 }, { ttl: 600_000 });
        await store("backup", file, url);
        await store("restore", file, sqlite, "--allow_lower_tokens");
        await mesh.use(sales).set("1", { cents: 9 });
        await mesh.use(sales).set("3", { cents: 3 });
        await store("copy", sqlite, url, "--replace");
        const entries = await Array.fromAsync((await dbOf(mesh)).dump!());
        assert.deepEqual(
          entries.map(({ key, value, ttl }) => `${key} ${text(value)} ${ttl !== undefined}`).sort(),
          ['sales/1 {"cents":1} false', 'sales/2 {"cents":2} true'],
        );
      } finally {
        rmSync(folder, { recursive: true });
      }
    });

    if (currentRuntime() === "bun") {
      test("a binary uses it, and ends", async () => {
        const cwd = mkdtempSync(join(tmpdir(), "muon-rows-"));
        try {
          const script = join(ROOT, "tests/fixtures/table_writer.ts");
          execFileSync(binaryOf("bun"), ["build", "--compile", script, "--outfile", "app"], {
            cwd,
            stdio: "pipe",
          });
          const env = {
            ...process.env,
            MICRO_DB: await empty(),
            MICRO_REGISTRY: "memory",
            MICRO_BROKER: "memory",
          };
          assert.equal(
            execFileSync(join(cwd, "app"), { cwd, env, encoding: "utf8", timeout: 60_000 }),
            "1\n",
          );
        } finally {
          rmSync(cwd, { recursive: true });
        }
      });
    }

    test("a frozen or killed server is unavailable, and then has all confirmed writes", async () => {
      const [url, running] = [await empty(), await server()];
      await using mesh = await meshOn(url);
      const rows = mesh.use(sales);
      const { revision } = await recovered(() => rows.set("1", { cents: 1 }));
      await recovered(() => rows.count());
      {
        using _frozen = running.freeze();
        await assert.rejects(rows.set("2", { cents: 2 }, { revision: 0 }), { status: "unavailable" });
        await assert.rejects(rows.get("1"), { status: "unavailable", message: /^(?!.*a write)/ });
      }
      await recovered(() => rows.set("3", { cents: 3 }));
      await running.kill();
      await using late = await meshOn(url);
      for (const one of [mesh, late]) {
        await assert.rejects(one.use(sales).get("1"), { status: "unavailable", message: /127\.0\.0\.1/ });
      }
      await running.restart();
      await until(() => late.use(sales).get("3"), { despiteErrors: true });
      await until(() => rows.get("3"), { despiteErrors: true });
      assert.ok((await rows.set("1", { cents: 4 }, { revision })).revision > revision);
      assert.equal(await recovered(() => rows.count({ where: { cents: { from: 3 } } })), 2);
    });
  });
}
