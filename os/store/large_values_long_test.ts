/** Large values over a slow link, and stores that are only looked at. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { slowLink } from "../../tests/support/fakes/slow_link.ts";
import { sharedServers, withStore } from "../../tests/support/stores.ts";
import { OpenedStores } from "../../toolkit/store/opened_stores.ts";
import { without } from "../../tools/programs.ts";
import { stores } from "../kv/stores.ts";

const { serverOf } = sharedServers();
const urlOf = async (name) => (await serverOf(name)).url.replace(/^http/, name);
const KEYS = Array.from({ length: 60 }, (_, n) => `big/${100 + n}`);
const value = utf8(Array.from({ length: 5_500 }, () => crypto.randomUUID()).join(""));

for (const name of ["redis", "etcd", "consul", "nats", "memcached"] as const) {
  test(`${name}: a read waits while its response arrives`, { skip: without(name) }, async () => {
    using link = await slowLink(await urlOf(name));
    await using mesh = await connect(withStore({ kv: link.url }));
    const store = mesh.use(stores).of("big");
    const kv = await store.open();
    for (const key of KEYS) await kv.commit([{ key, value }]);
    const first = async () => {
      if (kv.can.list === false) return await store.use((kv, options) => kv.get(KEYS[0], options));
      for await (const entry of store.list("big/")) return entry;
    };
    link.received = 0;
    await first();
    if (kv.can.ranges) assert.ok(link.received < 5e6, `a page has ${link.received} bytes`);
    link.speed = link.received / 6_000;
    assert.equal((await first()).key, KEYS[0]);
    link.speed = Infinity;
    if (kv.dump) assert.deepEqual(await Array.fromAsync(kv.dump(), ({ key }) => key), KEYS);
  });
}

for (const name of ["nats", "postgres", "mariadb"] as const) {
  test(`${name}: a look at a namespace does not create it`, { skip: without(name) }, async () => {
    const url = await urlOf(name);
    await using mesh = await connect(withStore({}));
    await using opened = new OpenedStores(mesh);
    const exists = async (namespace) => (await opened.inspect(url, namespace)).isCreated;
    await opened.open(url, "");
    assert.deepEqual([await exists(""), await exists("a-b"), await exists("a-b")], [true, false, false]);
    await opened.open(url, "a-b");
    assert.equal(await exists("a-b"), true);
  });
}

test("deno: a look at a file does not create it", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "muon-look-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  const url = `deno:${join(folder, "kv.db")}`;
  await using mesh = await connect(withStore({}));
  await using opened = new OpenedStores(mesh);
  assert.equal((await opened.inspect(url, "")).isCreated, false);
  assert.deepEqual(readdirSync(folder), []);
  await opened.open(url, "");
  assert.equal((await opened.inspect(url, "")).isCreated, true);
});
