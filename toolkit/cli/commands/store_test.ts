/** `muon store` with some buckets, with pipes, and with stores that do not exist. `golden/store.txt` has its texts. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { SqliteKv } from "../../../os/store/drivers/sqlite/sqlite.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { main } from "../main.ts";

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

test("a bucket that the source lacks is refused before any write, unless it is forced or only left out", async () => {
  await using world = await setUp(["user/1"]);
  const { err, code } = await world.store("copy FROM TO --buckets orders,user --replace");
  assert.match(
    err,
    /no entries in user\. Its buckets are: muon.config, muon.outbox, orders, orders.old, users\./,
  );
  assert.deepEqual([code, await world.keys()], [1, "user/1"]);
  await world.store("copy FROM TO --buckets orders,user --force");
  assert.match((await world.store("copy FROM TO --buckets users --except other")).err, /no entries in other/);
  assert.equal(await world.keys(), "orders/1 user/1 users/1");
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

test("a backup goes through a named pipe", async () => {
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
