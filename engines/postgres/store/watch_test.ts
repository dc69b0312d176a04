/** The watches of a bucket share their reads, and the meshes of a process share their connections. */
// test: slow, on bun
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { connect, SILENT, system } from "../../../mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { churnWatches } from "../../../testing/conformance/watch_churn.ts";
import { mirror } from "../../../tests/support/engines.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { readPostgresAddress } from "../client/address.ts";
import { PostgresKv } from "./postgres.ts";

const skip = without("postgres");
const server = skip ? undefined! : await startServer("postgres");
after(() => server?.[Symbol.asyncDispose]());
const machine = await system();
const put = (key, more?) => [{ key, value: utf8("1"), ...more }];

/** Opens a store with connections of its own, whose statements each pass through `around`. */
async function open(query = "", around = (send, _text) => send()) {
  return new PostgresKv({
    postgres(options) {
      const sql = postgres(options);
      const unsafe = (text, ...rest) => ({
        execute: () => around(() => sql.unsafe(text, ...rest).execute(), text),
      });
      return { unsafe, listen: sql.listen, end: sql.end };
    },
    address: await readPostgresAddress(server.url + query, machine),
    system: { ...machine, clock: { ...machine.clock } },
    log: SILENT,
  });
}

const mirrors = (kv, bucket, length) =>
  Promise.all(Array.from({ length }, (_, n) => mirror(kv, `${bucket}/${n}.`)));

describe("shared reads and connections", { skip }, () => {
  test("watches that begin while reads of changes are late end up with the stored values", async () => {
    const random = seeded(1);
    await using here = await open();
    await using there = await open(
      "",
      (send, text) => text.includes("AS expiry") ? sleep(50 + below(random, 50)).then(send) : send(),
    );
    await churnWatches({ here, there }, 1);
  });

  test("the watch of one key does not narrow the watch of the same prefix", async () => {
    await using kv = await open();
    await kv.watch("both/a", { exact: true })[Symbol.asyncIterator]().next();
    const all = await mirror(kv, "both/a");
    await kv.commit(put("both/ab"));
    await until(() => all.get("both/ab") === "1");
  });

  for (const count of [2, 40]) {
    test(`${count} watches download no value of another key`, async () => {
      const rows = [];
      const bucket = `quiet${count}`;
      await using writer = await open();
      await using kv = await open("", (send) => send().then((result) => (rows.push(...result), result)));
      const [first] = await mirrors(kv, bucket, count);
      await kv.watch(`${bucket}/other`, { exact: true })[Symbol.asyncIterator]().next();
      for (const key of ["others", "0."]) await writer.commit(put(`${bucket}/${key}`));
      await until(() => first.get(`${bucket}/0.`) === "1");
      const others = rows.filter(({ key }) => key === `${bucket}/others`);
      assert.deepEqual(others.map(({ value }) => value), count === 2 ? [] : [null]);
    });

    for (
      const [name, query] of [["role", `?user=reader${count}`], [
        "server",
        "?default_transaction_read_only=on",
      ]]
    ) {
      test(`with a read-only ${name}, ${count} watches outlast expiries, and report each once`, async () => {
        const bucket = name + count;
        const [own, other, mark] = ["own", "other", "own.mark"].map((key) => `${bucket}/${key}`);
        await using writer = await open();
        await writer.commit([own, other, mark].flatMap((key) => put(key)));
        if (name === "role") {
          await psql(
            server,
            `CREATE ROLE reader${count} LOGIN; GRANT USAGE ON SCHEMA muon TO reader${count}; GRANT SELECT ON muon_kv, muon_kv_head TO reader${count}`,
          );
        }
        await using kv = await open(query);
        await mirrors(kv, bucket, count - 1);
        const watch = kv.watch(own)[Symbol.asyncIterator]();
        await watch.next();
        const next = () => watch.next().then(({ value }) => `${value.type} ${value.key ?? value.entry?.key}`);
        // A commit would also delete what has expired.
        const update = (key, change) =>
          psql(server, `UPDATE muon_kv SET ${change} WHERE key = '${key}'; NOTIFY muon_kv, '${bucket}'`);
        async function reportsAfter(key, change) {
          await update(key, change);
          await update(mark, "revision = revision + 1, written = txid_current()");
          const reports = [];
          for (let report; (report = await next()) !== `set ${mark}`;) reports.push(report);
          return reports;
        }
        // What a read reports after the mark comes before the next mark.
        const effectOf = async (
          key,
          change,
        ) => [...await reportsAfter(key, change), ...await reportsAfter(other, "key = key")];
        assert.deepEqual(await effectOf(other, "expires = now()"), []);
        assert.deepEqual(
          await reportsAfter(own, "expires = now()").then(async ([first]) => first ?? await next()),
          `delete ${own}`,
        );
        assert.deepEqual(await effectOf(own, "expires = NULL"), [`set ${own}`], "a late renewal");
        assert.deepEqual(await effectOf(own, "expires = now()"), [`delete ${own}`]);
        await writer.commit([]);
        assert.deepEqual(await reportsAfter(other, "key = key"), []);
      });
    }
  }

  test("a prefix that the server refuses fails only its own watch", async () => {
    await using kv = await open();
    const values = await mirror(kv, "odd/a");
    const refused = assert.rejects(mirror(kv, "odd/\0"));
    // This feed makes its first read for the refused prefix.
    const [, beside] = await Promise.all([
      assert.rejects(mirror(kv, "even/\0")),
      mirror(kv, "even/a"),
      refused,
    ]);
    await kv.commit([...put("odd/a"), ...put("even/a")]);
    await until(() => values.size + beside.size === 2);
  });

  test("a mesh that closes leaves the other meshes their connections", async () => {
    const options = withStore({ kv: `${server.url}?application_name=meshes&idle_timeout=0` });
    async function work(mesh, key) {
      const kv = await mesh.use(stores).of("").open();
      const values = await mirror(kv, "meshes/");
      await kv.commit(put(key));
      await until(() => values.has(key));
      return values;
    }
    const connections = async () =>
      new Set(
        (await psql(server, "SELECT pid FROM pg_stat_activity WHERE application_name = 'meshes'")).match(
          /\d+/g,
        ),
      );
    {
      await using service = await connect(options);
      const values = await work(service, "meshes/first");
      let seen = new Set();
      for (let n = 0; n < 12; n++) {
        await using brief = await connect(options);
        await work(brief, `meshes/${n}`);
        seen = seen.union(await connections());
      }
      await until(() => values.size === 13);
      // There are four as a rule, and a busy pool may grow. New connections for each mesh would be about 48.
      assert.ok(seen.size < 20, `${seen.size} connections`);
    }
    await until(async () => (await connections()).size === 0);
  });
});
