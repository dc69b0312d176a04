/**
 * The tests of unique fields that need several nodes, a backup, the last release or the database's own client.
 *
 * @module
 */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { z } from "zod";
import { connect, createService } from "../../../mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { type Db, duplicateField, table } from "../../../os/mod.ts";
import type { KvStep } from "../../../os/store/kv.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import type { Io } from "../../../toolkit/cli/command.ts";
import { main } from "../../../toolkit/cli/main.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { lastRelease } from "../releases.ts";
import { sharedServers, withStore } from "../stores.ts";

const User = z.object({ email: z.string(), tags: z.array(z.string()).optional() });
const users = table("users", User, { unique: ["email"], index: ["tags[]"] });
const EMAIL = { table: "users", field: "email" } as const;
const DUPLICATE = { status: "already_exists" } as const;

const put = (key: string, email: string): KvStep => ({
  key: `users/${key}`,
  value: utf8(JSON.stringify({ email, tags: ["tea"] })),
});

/** Opens the table with its declaration as `users`, and without as `plain`. */
async function nodeOf(kv: string) {
  const mesh = await connect(withStore({ kv }));
  const plain = mesh.use(table("users", User));
  return {
    plain,
    users: mesh.use(users),
    db: await mesh.use(stores).of("").open() as Db,
    emails: async () =>
      Object.fromEntries(await Array.fromAsync(plain.list(), ({ key, value }) => [key, value.email])),
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

/** Runs `muon store`, and returns what it prints. */
async function store(...args: string[]): Promise<string> {
  let output = "";
  const print = (text: string): void => void (output += text);
  const io = { out: print, err: print, signal: new AbortController().signal } as Io;
  if (await main(["store", ...args, "--registry=memory", "--broker=memory"], io) !== 0) {
    throw new Error(output);
  }
  return output;
}

export function testUniqueFields(engine: "sqlite" | "postgres" | "mariadb" | "mysql"): void {
  const old = lastRelease();
  const { serverOf } = sharedServers();
  const folder = mkdtempSync(join(tmpdir(), "muon-unique-"));
  after(() => rmSync(folder, { recursive: true, force: true }));
  let databases = 0;
  // The program `mysql` comes with MariaDB.
  const client = engine === "mysql" ? ["mariadb"] as const : [];

  /** Runs a script as an administrator would. */
  async function administer(url: string, script: string): Promise<void> {
    if (engine === "postgres") return void await psql({ url }, ...script.split(/; (?=CREATE)/));
    const { port, pathname } = new URL(url);
    execFileSync("mysql", ["--no-defaults", "-h127.0.0.1", `-P${port}`, "-uroot", pathname.slice(1)], {
      input: script,
    });
  }

  async function newDatabase(): Promise<string> {
    const name = `test${++databases}`;
    if (engine === "sqlite") return `sqlite:${join(folder, name)}`;
    const { url } = await serverOf(engine);
    await administer(url, `CREATE DATABASE ${name}`);
    return url.replace(/\w+$/, name);
  }

  describe(`unique fields in ${engine}`, { skip: engine !== "sqlite" && without(engine, ...client) }, () => {
    test("nodes that race for the same values write each once, with and without the declaration", async () => {
      const url = await newDatabase();
      await using stack = new AsyncDisposableStack();
      const emails = Array.from({ length: 30 }, (_, n) => `${n}@example.com`);
      const written: Record<string, string> = {};
      for (const round of ["users", "plain"] as const) {
        const nodes = await Array.fromAsync([1, 2, 3], async () => stack.use(await nodeOf(url)));
        await Promise.all(
          nodes.flatMap((node, n) =>
            (n % 2 ? emails : emails.toReversed()).map((email) =>
              node[round].set(`${round} ${n} ${email}`, { email: round + email }).then(
                ({ key, value }) => written[key] = value.email,
                (error) => assert.equal(duplicateField(error), "email", error),
              )
            )
          ),
        );
      }
      assert.equal(Object.keys(written).length, 2 * emails.length);
      assert.deepEqual(await stack.use(await nodeOf(url)).emails(), written);
    });

    test(
      `${old.commit} writes beside it, but no duplicate, and never over the other row`,
      { skip: old.skip },
      async () => {
        const url = await newDatabase();
        await using released = await old.openStore(url);
        await released.kv.commit([put("ann", "a")]);
        await using node = await nodeOf(url);
        await node.users.set("bob", { email: "b" });
        const where = { tags: { has: "tea" } };
        assert.equal(await node.users.count({ where }), 1);
        for (
          const step of [put("new", "a"), put("new", "b"), put("ann", "b"), {
            ...put("new", "b"),
            revision: 0,
          }]
        ) {
          await assert.rejects(released.kv.commit([step]), DUPLICATE);
        }
        for (const step of [put("bob", "b"), put("cy", "c")]) {
          assert.equal(await released.kv.commit([step]), (await node.db.get(step.key))!.revision);
        }
        await assert.rejects(node.users.set("new", { email: "c" }), DUPLICATE);
        assert.deepEqual(await node.emails(), { ann: "a", bob: "b", cy: "c" });
        assert.equal(await node.users.count({ where }), 3);
      },
    );

    test("a field stays unique through backup and restore, until it is dropped", async () => {
      const [from, to, file] = [await newDatabase(), await newDatabase(), join(folder, "backup.jsonl")];
      await using source = await nodeOf(from);
      const emails = { a: "1", b: "2", c: "3" };
      for (const [key, email] of Object.entries(emails)) await source.users.set(key, { email });
      await store("backup", file, from);
      await store("restore", file, to);
      await using target = await nodeOf(to);
      await assert.rejects(target.plain.set("d", { email: "1" }), DUPLICATE);

      await target.db.commit([put("c", "4"), put("d", "3"), put("a", "5"), put("b", "1"), put("a", "2")]);
      await assert.rejects(store("restore", file, to, "--force"), /would get duplicates.*\["c","d"\]/);
      assert.deepEqual(await target.emails(), { a: "2", b: "1", c: "4", d: "3" });
      assert.match(await store("restore", file, to, "--replace"), /3 entries .*, 1 deleted/);
      assert.deepEqual(await target.emails(), emails);

      await assert.rejects(store("drop_unique", "users", "mail", to), /The unique fields are: users email/);
      await store("drop_unique", "users", "email", to);
      await target.plain.set("d", { email: "1" });
      await assert.rejects(store("copy", to, from, "--replace"), /would get duplicates.*\["a","d"\]/);
      await store("copy", from, to, "--replace");
      await assert.rejects(target.plain.set("d", { email: "1" }), DUPLICATE);
    });

    test("a large table: duplicates fail the start, and has and offset reach the last row", async () => {
      const url = await newDatabase();
      await using node = await nodeOf(url);
      const steps = Array.from({ length: 8_500 }, (_, n) => put(`${10_000 + n}`, `${n}`));
      while (steps.length > 0) await node.db.commit(steps.splice(0, 500));
      await node.db.commit([put("twin", "7")]);
      for (const field of ["email", "tags[]"]) await node.db.index("users", field);
      await using service = createService({ ...withStore({ kv: url }), name: "shop", uses: [users] });
      await assert.rejects(service.start(), /\["10007","twin"\]/);
      const where = { tags: { has: "tea" } };
      assert.equal(await node.users.count({ where }), 8_501);
      assert.deepEqual(await Array.fromAsync(node.users.find({ where, offset: 8_499 }), ({ key }) => key), [
        "18499",
        "twin",
      ]);
      await node.users.delete("twin");

      // Looking for duplicates reads their rows. So this replaces one duplicate with another that only the build meets.
      await node.db.commit([put("early", "8")]);
      await using driver = await connect(withStore({ kv: url }));
      const db = await driver.use(stores).of("").open() as Db;
      db.get = async (key) => {
        if (key === "users/10008") await node.db.commit([put("early", "free"), put("late", "9")]);
        return await node.db.get(key);
      };
      await assert.rejects(db.addUnique!(EMAIL), /\["10009","late"\]/);
      assert.equal(await db.dropUnique!(EMAIL), false);
      await node.users.delete("late");
      await db.addUnique!(EMAIL);
      await assert.rejects(node.plain.set("twin", { email: "7" }), DUPLICATE);
    });

    test("two tables get the same unique field at once, in spite of many expired duplicates", async () => {
      await using node = await nodeOf(await newDatabase());
      await node.db.commit(Array.from({ length: 1_000 }, (_, n) => ({ ...put(`${n}`, "same"), ttl: 1 })));
      await until(async () => await node.plain.count() === 0, { despiteErrors: true });
      const other = { ...EMAIL, table: "guests" };
      await Promise.all([node.db.addUnique!(EMAIL), node.db.addUnique!(other)]);
      assert.equal(await node.db.dropUnique!(EMAIL), true);
      assert.deepEqual(await node.db.listUnique!(), [other]);
    });

    if (engine === "sqlite") return;

    test("an account that may not create the index writes nothing, until the printed SQL has run", async () => {
      const url = await newDatabase();
      await using owner = await nodeOf(url);
      await owner.db.commit([put("ann", "a")]);
      const rights = "GRANT SELECT, INSERT, UPDATE, DELETE ON";
      await administer(
        url,
        engine === "postgres"
          ? `CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA muon TO app; ${rights} ALL TABLES IN SCHEMA muon TO app`
          : `CREATE USER app; ${rights} muon_kv TO app`,
      );
      await using app = await nodeOf(url.replace(/\/\/(\w+@)?/, "//app@"));
      const follow = ({ detail }: { detail: string }): Promise<void> =>
        administer(url, /Run as [\w ]+:\s(.*)/s.exec(detail)![1]!);
      const where = { tags: { has: "tea" } };
      assert.equal(await app.users.count({ where }), 1);
      await app.db.index("users", "tags[]").catch(follow);
      await app.db.index("users", "tags[]");
      assert.equal(await app.users.count({ where }), 1);

      await app.users.set("twin", { email: "a" }).then(() => assert.fail("it was written"), follow);
      await assert.rejects(app.users.set("twin", { email: "a" }), DUPLICATE);
      await app.users.set("bob", { email: "b" });
      await app.db.dropUnique!(EMAIL).then(() => assert.fail("it was dropped"), follow);
      assert.deepEqual(await app.db.listUnique!(), []);
    });

    if (engine === "postgres") {
      test("an index whose build was interrupted does not count, and is built again", async () => {
        const url = await newDatabase();
        await using node = await nodeOf(url);
        await node.db.addUnique!(EMAIL);
        await administer(
          url,
          `UPDATE pg_index SET indisvalid = false, indisready = false
          WHERE indrelid = 'muon_kv'::regclass AND indisunique AND NOT indisprimary`,
        );
        assert.deepEqual(await node.db.listUnique!(), []);
        await node.users.set("ann", { email: "a" });
        await assert.rejects(node.plain.set("twin", { email: "a" }), DUPLICATE);
      });
      return;
    }

    if (engine === "mysql") {
      test("with a binary log, the owner of the database needs no administrator", async () => {
        const url = await newDatabase();
        await administer(url, "CREATE USER keeper; GRANT ALL ON * TO keeper");
        await using node = await nodeOf(url.replace("root", "keeper"));
        await node.users.set("ann", { email: "a" });
        await assert.rejects(node.plain.set("twin", { email: "a" }), DUPLICATE);
      });
    }

    test("a duplicate replaces no row, also beside the triggers that the last release creates", {
      skip: old.skip,
    }, async () => {
      const url = await newDatabase();
      await using node = await nodeOf(url);
      await node.users.set("ann", { email: "a" });
      await assert.rejects(node.plain.set("twin", { email: "a" }), DUPLICATE);
      await using released = await old.openStore(url);
      await assert.rejects(released.kv.commit([put("twin", "a")]), DUPLICATE);
      await (released.kv as typeof node.db).addUnique!(EMAIL);
      await assert.rejects(node.plain.set("twin", { email: "a" }), DUPLICATE);
      await node.users.set("bob", { email: "b" });
      assert.deepEqual([await node.users.get("ann"), await node.users.get("twin")], [
        { email: "a" },
        undefined,
      ]);
    });
  });
}
