/** The stores that keep deleted entries for their watches do not keep the published events of their outbox. */
// test: slow, on bun
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { ownedDatabase } from "../../../tests/support/sql_databases.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { eventKeysOf } from "../../outbox/outbox_entries.ts";

const KEYS = "SELECT muon_kv.key FROM muon_kv WHERE muon_kv.key LIKE '%/1' ORDER BY 1";
const KEYS_IN = {
  postgres: async (database) => (await psql(database, KEYS)).split("\n"),
  mariadb: async (database) => (await database.run(KEYS))[0].map(({ key }) => String(key)),
};

for (const [engine, keysIn] of Object.entries(KEYS_IN)) {
  test(`${engine} removes the rows of deleted events, and no others`, { skip: without(engine) }, async () => {
    await using database = await ownedDatabase(engine);
    await using store = await openStore(database.url);
    const { now, unseen: waiting, later, due } = eventKeysOf("redis", { topic: "a", id: "1" });
    const deleted = [now, later, due(1), "orders/1"];
    await store.kv.commit([...deleted, waiting].map((key) => ({ key, value: utf8("1") })));
    assert.equal(await store.kv.commit([{ key: waiting, value: null, revision: 1 }]), undefined);
    await store.kv.commit(deleted.map((key) => ({ key, value: null })));
    // MySQL removes rows at the first write of a process, and every 10 s from then on.
    await using other = await openStore(database.url);
    await other.kv.commit([{ key: "orders/2", value: utf8("1") }]);
    await until(async () => (await keysIn(database)).length <= 2);
    assert.deepEqual(await keysIn(database), [waiting, "orders/1"]);
  });
}
