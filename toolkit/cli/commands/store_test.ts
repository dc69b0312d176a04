/** `muon store` with some buckets, with pipes, and with stores that do not exist. `golden/store.txt` has its texts. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { SqliteKv } from "../../../engines/sqlite/store/sqlite.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { main } from "../main.ts";
import { NEEDS_POSIX } from "../../../tests/support/systems.ts";

const KEYS = ["muon.config.log/1", "muon.config/1", "muon.outbox/1", "orders.old/1", "orders/1", "users/1"];

/** In a command, `~` is a new folder. `FROM` is a store with {@link KEYS}, and `TO` has the keys of `target`. */
async function setUp(target = []) {
  const folder = mkdtempSync(join(tmpdir(), "muon-store-"));
  const stack = new AsyncDisposableStack();
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));
  const fill = async (name, keys) => {
    const kv = stack.use(new SqliteKv(join(folder, name), await system()));
    await kv.commit(keys.map((key) => ({ key, value: utf8("1") })));
    return kv;
  };
  await fill("FROM", KEYS);
  const to = await fill("TO", target);
  const store = async (line, stdin = "") => {
    const result = { out: "", err: "" };
    const args = line.split(" ").map((word) =>
      word.replace(/^(FROM|TO)$/, "sqlite:~/$1").replace("~", folder)
    );
    const code = await main(["store", ...args, "--registry=memory", "--broker=memory"], {
      out: (text) => result.out += text,
      err: (text) => result.err += text,
      signal: new AbortController().signal,
      input: () => [utf8(stdin.slice(0, 9)), utf8(stdin.slice(9))],
    });
    return { ...result, code };
  };
  const keys = async () => (await Array.fromAsync(to.list(""), ({ key }) => key)).join(" ");
  return { folder, store, keys, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

for (
  const [flags, expected] of Object.entries({
    "--buckets orders,users": "orders/1 users/1",
    "--buckets muon.config": "muon.config.log/1 muon.config/1",
    "--except muon.*,users": "orders.old/1 orders/1",
    "--buckets orders* --except orders": "orders.old/1",
  })
) {
  test(`copy ${flags} takes those buckets, and says that events stay behind`, async () => {
    await using world = await setUp();
    const { err } = await world.store(`copy FROM TO ${flags}`);
    assert.equal(await world.keys(), expected);
    assert.equal(err.match(/muon.outbox are left out/g).length, 1);
  });
}

for (
  const [backup, restore] of [[" --buckets orders", ""], ["", " --buckets orders"], [
    " --except users",
    " --except muon.*,orders.old",
  ]]
) {
  test(`backup${backup} and restore${restore} --replace leave the other buckets alone`, async () => {
    await using world = await setUp(["orders/new", "users/new"]);
    await world.store(`backup ~/file FROM${backup}`);
    assert.match(
      readFileSync(`${world.folder}/file`, "utf8"),
      backup ? /^{"muon_backup":2/ : /^{"muon_backup":1/,
    );
    assert.match(
      (await world.store(`restore ~/file TO${restore}`)).err,
      /has entries already, such as in orders/,
    );
    await world.store(`restore ~/file TO${restore} --replace`);
    assert.equal(await world.keys(), "orders/1 users/new");
  });
}

test("a bucket that the source lacks is refused before any write, unless it is forced", async () => {
  await using world = await setUp(["user/1"]);
  const { err, code } = await world.store("copy FROM TO --buckets orders,user --replace");
  assert.match(
    err,
    /no entries in user\. Its buckets are: muon.config, muon.outbox, orders, orders.old, users\./,
  );
  assert.deepEqual([code, await world.keys()], [1, "user/1"]);
  await world.store("copy FROM TO --buckets orders,user --force");
  assert.match(
    (await world.store("copy FROM TO --buckets users --except other --force")).err,
    /Neither .* in other/,
  );
  assert.equal(await world.keys(), "orders/1 user/1 users/1");
});

for (const action of ["copy FROM", "restore ~/file"]) {
  test(`${action} refuses to leave out a bucket that neither side has`, async () => {
    await using world = await setUp(["carts/1", "users/old"]);
    assert.match((await world.store("backup ~/file FROM --except muon.*,idle")).err, /no entries in idle/);
    const { err, code } = await world.store(`${action} TO --replace --except crats`);
    assert.match(err, /Neither the source nor the target has entries in crats\. Their buckets are: carts, /);
    assert.deepEqual([code, await world.keys()], [1, "carts/1 users/old"]);
    await world.store(`${action} TO --replace --except carts,orders*,muon.*`);
    assert.equal(await world.keys(), "carts/1 users/1");
  });
}

test("a choice that leaves no entry replaces an earlier backup only if it is forced", async () => {
  await using world = await setUp();
  await world.store("backup ~/file FROM");
  const command = "backup ~/file FROM --buckets users --except users";
  assert.match((await world.store(command)).err, /--except leaves out all entries/);
  assert.match(readFileSync(`${world.folder}/file`, "utf8"), /"entries":6/);
  assert.match((await world.store(`${command} --force`)).out, /^0 entries/);
});

test("the URL of a store is not taken for the file of a backup", async () => {
  await using world = await setUp();
  for (const url of ["TO", "rediss:~/a", "own://ann:secret@db/shop"]) {
    const { err, code } = await world.store(`backup ${url} --kv FROM`);
    assert.match(err, /names a store, but the file comes first/);
    assert.doesNotMatch(err, /secret/);
    assert.equal(code, 2);
  }
  assert.equal((await world.store("backup ~/sqlite:a FROM")).code, 0);
  assert.match((await world.store("backup at-10:30/file FROM")).err, /no such file or folder/);
});

test("a backup goes through the standard streams, and is refused if it is cut", async () => {
  await using world = await setUp();
  const { out, err } = await world.store("backup - FROM");
  assert.match(err, /^6 entries/);
  assert.match((await world.store("restore - TO", out.slice(0, -30))).err, /The backup - is damaged/);
  assert.match((await world.store("restore - TO")).err, /- is no backup/);
  assert.equal(await world.keys(), "");
  await world.store("restore - TO", out);
  assert.equal(await world.keys(), KEYS.join(" "));
});

test("a byte order mark, CRLF and an empty last line change no backup, and another encoding is named", async () => {
  await using world = await setUp();
  const { out } = await world.store("backup - FROM");
  const text = `\ufeff${out.replaceAll("\n", "\r\n")}\r\n`;
  const path = join(world.folder, "saved");
  for (const bytes of [Buffer.from(text, "utf16le"), Buffer.from(`${out}é`, "latin1")]) {
    writeFileSync(path, bytes);
    assert.match((await world.store("restore ~/saved TO")).err, /it is not UTF-8/);
  }
  writeFileSync(path, `${text}{}`);
  assert.match((await world.store("restore ~/saved TO")).err, /is damaged/);
  assert.equal(await world.keys(), "");
  writeFileSync(path, text);
  await world.store("restore ~/saved TO");
  assert.equal(await world.keys(), KEYS.join(" "));
  assert.equal((await world.store("backup ~/saved FROM")).code, 0);
});

test("a backup goes through a named pipe", { skip: NEEDS_POSIX }, async () => {
  await using world = await setUp();
  execFileSync("mkfifo", [`${world.folder}/pipe`]);
  await Promise.all([world.store("backup ~/pipe FROM"), world.store("restore ~/pipe TO")]);
  assert.equal(await world.keys(), KEYS.join(" "));
});

test("a store that is named wrongly is not created, and migrate passes over a cache", async () => {
  await using world = await setUp();
  assert.match((await world.store("backup ~/file sqlite:~/typo")).err, /typo does not exist/);
  assert.match((await world.store("copy sqlite:~/typo sqlite:~/new")).err, /typo does not exist/);
  const { out, code } = await world.store("migrate --kv sqlite:~/typo,cache=ring:");
  assert.deepEqual([code, out.match(/needs no migration/g).length], [0, 2]);
  assert.deepEqual(readdirSync(world.folder).filter((name) => !/^(FROM|TO)/.test(name)), []);
});

test("copy takes the unique fields of the chosen tables, and does not check other tables", async () => {
  await using world = await setUp();
  await using from = new SqliteKv(join(world.folder, "FROM"), await system());
  await using to = new SqliteKv(join(world.folder, "TO"), await system());
  for (const table of ["orders", "users"]) await from.addUnique({ table, field: "id" });
  await from.commit(["orders/2", "orders.old/2"].map((key) => ({ key, value: utf8('{"id":1}') })));
  await from.commit([{ key: "orders/3", value: utf8("{}") }]);
  await to.commit(["users/2", "users/3"].map((key) => ({ key, value: utf8('{"id":1}') })));
  assert.equal((await world.store("copy FROM TO --buckets orders*")).code, 0);
  assert.deepEqual(await to.listUnique(), [{ table: "orders", field: "id" }]);
});

test("a copy to a store without unique fields says what is lost", async () => {
  await using world = await setUp();
  await using from = new SqliteKv(join(world.folder, "FROM"), await system());
  await from.addUnique({ table: "users", field: "id" });
  const { err, code } = await world.store("copy FROM deno:~/deno.db --buckets users --allow_lower_tokens");
  assert.match(err, /does not keep id of the table users unique/);
  assert.equal(code, 0);
  assert.match((await world.store("drop_unique users id deno:~/deno.db")).err, /keeps no unique fields/);
});
