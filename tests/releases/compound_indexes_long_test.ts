/** Indexes of several fields beside 1fa12b9b, the last release without them. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import { connect, createService, SILENT } from "../../mod.ts";
import { deleteMany, table } from "../../os/mod.ts";
import { stores } from "../../os/kv/stores.ts";
import { serveOs } from "../../os/services.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { openSqlite } from "../../adapters/machine/sqlite.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { openStore } from "../support/engines.ts";
import { release } from "../support/releases.ts";
import { withStore } from "../support/stores.ts";
import { checkSlowQueryWarning, fillOrders } from "../support/suites/compound_indexes.ts";

const old = release("1fa12b9b");
const load = (path) => import(pathToFileURL(join(old.folder, path)).href);
const orders = table("orders", z.any(), { index: [["customer", "at"]] });
const newest = { where: { customer: "large" }, order: "-at", limit: 50 };
const keysOf = (rows, query) => Array.fromAsync(rows.find(query), ({ key, cursor }) => [key, cursor]);

for (const engine of ["sqlite", "postgres", "mariadb"]) {
  const skip = old.skip || engine !== "sqlite" && without(engine);
  test(
    `${engine}: an index stays right while the release writes, and the release goes on with it`,
    { skip },
    async () => {
      await using server = engine === "sqlite" ? undefined : await startServer(engine);
      const url = server?.url ?? `sqlite:${join(old.folder, "shared.db")}`;
      const { log, settings } = withStore({ kv: url });
      await using released = await (await load("mod.ts")).connect({
        registry: "memory",
        broker: "memory",
        log,
        settings,
      });
      const oldRows = released.use((await load("os/mod.ts")).table("orders", z.any()));
      await oldRows.count();
      await using mesh = await connect(withStore({ kv: url }));
      await fillOrders(await mesh.use(stores).of("").open());
      const rows = mesh.use(orders);
      let isBuilt = false;
      const building = orders.ready(rows).then(() => isBuilt = true);
      for (let n = 0, later = 0; later < 10; n++, later += Number(isBuilt)) {
        const customer = n % 5 === 0 ? "x".repeat(n) + crypto.randomUUID().repeat(300) : "large";
        await oldRows.set(`${n * 997 % 12_000}`, { customer, at: 20_000 + n });
        if (n % 3 === 0) await oldRows.delete(`${(n - 1) * 997 % 12_000}`);
      }
      await building;
      const page = await keysOf(oldRows, newest);
      assert.deepEqual(await keysOf(rows, newest), page);
      const next = { ...newest, after: page.at(-1)[1] };
      assert.deepEqual(await keysOf(rows, next), await keysOf(oldRows, next));
      const { where } = newest;
      const count = await oldRows.count({ where });
      assert.equal(await deleteMany(rows, { where }), count);
      assert.equal(await oldRows.count({ where }), 0);
    },
  );
}

for (const age of ["released", "current"]) {
  test(`the ${age} service muon.db builds the indexes that it can, and its callers are warned`, {
    skip: old.skip,
  }, async () => {
    const path = join(old.folder, `${age}.db`);
    await using store = await openStore(`sqlite:${path}`);
    await fillOrders(store.kv);
    const parts = age === "current"
      ? { createService, serveOs }
      : { ...await load("mod.ts"), ...await load("os/services.ts") };
    const options = {
      registry: "file",
      registryAddress: join(old.folder, age),
      broker: "memory",
      log: SILENT,
    };
    await using os = parts.serveOs(
      parts.createService({ ...options, address: "127.0.0.1:0", settings: { kv: `sqlite:${path}` } }),
      ["db"],
    );
    await os.start();
    const caller = { ...options, settings: { kv: "memory:", db: "muon:" } };
    await checkSlowQueryWarning(caller);
    await using mesh = await connect(caller);
    const visits = table("visits", z.any(), { index: [["owner", "at"]] });
    await store.kv.commit([{ key: "visits/1", value: utf8('{"owner":"ann"}') }]);
    await visits.ready(mesh.use(visits));
    assert.equal(await mesh.use(visits).count({ where: { owner: "ann" } }), 1);
    const database = openSqlite(path);
    const names = database.prepare("SELECT name FROM sqlite_master WHERE name GLOB 'kv/visits/*/rows'").all();
    database.close();
    assert.deepEqual(
      names.map(({ name }) => name.split("/")[2]),
      age === "current" ? ["owner,at"] : ["owner", "at"],
    );
  });
}
