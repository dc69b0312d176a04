import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { connect, SILENT } from "../../../mod.ts";
import { kv, table } from "../../../os/mod.ts";
import { Store } from "../../../os/kv/stores.ts";
import { main } from "../main.ts";

const LOCAL = { registry: "memory", broker: "memory" };

async function setUp(t) {
  const folder = mkdtempSync(join(tmpdir(), "muon-entries-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  const settings = { kv: `sqlite:${folder}/kv.db`, db: `sqlite:${folder}/tables.db` };
  await using mesh = await connect({ ...LOCAL, log: SILENT, settings });
  await mesh.use(kv("carts", z.any())).set("ann", ["tea\x1b\x9b"]);
  await mesh.use(kv("muon.auth", z.any())).set("hunter1", "hunter2");
  for (let n = 0; n <= 100; n++) {
    await mesh.use(table("users", z.any())).set(`${n}`, { n, team: `t${n % 50}` });
  }
  async function store(line) {
    const result = { out: "", err: "" };
    const flags = Object.entries({ ...LOCAL, ...settings }).map(([name, value]) => `--${name}=${value}`);
    const code = await main(["store", ...line.split(" "), ...flags], {
      out: (text) => result.out += text,
      err: (text) => result.err += text,
      signal: new AbortController().signal,
    });
    return { ...result, code };
  }
  return { folder, settings, store };
}

test("buckets, get and find show the data of --kv and of --db", async (t) => {
  const { store } = await setUp(t);
  assert.match(
    (await store("buckets")).out,
    /carts +1 .*kv\.db\nmuon\.auth +1 .*\nusers +101 .*tables\.db\n$/,
  );
  assert.deepEqual(JSON.parse((await store("buckets --json")).out).map(({ entries }) => entries), [
    1,
    1,
    101,
  ]);
  assert.deepEqual(JSON.parse((await store("get users 7 --json")).out).value, { n: 7, team: "t7" });
  for (
    const [line, out] of Object.entries({
      "get carts ann": '["tea\\u001b\\u009b"]\n',
      "find carts": 'ann  ["tea\\u001b\\u009b"]\n',
      "find users team=t7 n:=57": '57  {"n":57,"team":"t7"}\n',
      'find users {"where":{"n":{"to":10}},"order":"-n","limit":1}': '10  {"n":10,"team":"t10"}\n',
      'find users {"limit":1}': '0  {"n":0,"team":"t0"}\n',
    })
  ) assert.deepEqual(await store(line), { out, err: "", code: 0 });
  for (const line of ["find users", 'find users {"order":"n"}']) {
    const { out, err } = await store(line);
    assert.equal(out.trim().split("\n").length, 20);
    assert.match(err, /the first 20 rows/);
  }
  assert.match((await store("find users n=7")).err, /No row matches[^]*:=/);
});

test("they refuse muon's own entries and wrong words, and create no store", async (t) => {
  const { store, folder } = await setUp(t);
  for (
    const [line, error] of Object.entries({
      "get muon.auth hunter1": /belongs to muon/,
      "find muon.auth --json": /belongs to muon/,
      "find muon": /muon has no entries/,
      "get carts/ann x": /The name of a bucket/,
      "get carts bob": /carts has no entry bob/,
      "get carts ann --namespace other": /no entries in .*namespace other/,
      'find users {"team":"t7"}': /takes only the options where/,
      'find users {"limit":-1}': /limit must be/,
      "find users --buckets users": /find has no --buckets/,
      find: /find TABLE/,
    })
  ) {
    const { out, err, code } = await store(line);
    assert.match(err, error);
    assert.deepEqual([out, code > 0, /hunter/.test(err)], ["", true, false]);
  }
  assert.match((await store("buckets --namespace other")).err, /has no entries/);
  assert.ok(!readdirSync(folder).includes("other"));
});

test("they leave the events of each store's outbox to the services", async (t) => {
  const { store } = await setUp(t);
  const [left, opened] = ["leaveEvents", "open"].map((name) => t.mock.method(Store.prototype, name).mock);
  await store("get carts ann");
  const urls = ({ calls }) => [...new Set(calls.map((call) => call.this.url))];
  assert.deepEqual([urls(left), urls(opened).length], [urls(opened), 2]);
});

test("find takes a text with a time and a zone for that time, if the field has dates", async (t) => {
  const { settings, store } = await setUp(t);
  await using mesh = await connect({ ...LOCAL, log: SILENT, settings });
  const row = { at: new Date("2030-01-01T10:00Z"), text: "2030-01-01T12:00+02:00" };
  await mesh.use(table("bookings", z.any())).set("1", row);
  for (
    const [query, isFound] of Object.entries({
      "at=2030-01-01T10:00:00Z": true,
      '{"where":{"at":{"from":"2030-01-01T11:00+02:00"}}}': true,
      '{"where":{"at":{"to":"2030-01-01T11:00+02:00"}}}': false,
      '{"where":{"text":{"to":"2030-01-01T12:00+02:00"}}}': true,
    })
  ) {
    assert.equal(
      (await store(`find bookings ${query}`)).out,
      isFound ? `1  ${JSON.stringify(row)}\n` : "",
      query,
    );
  }
});
