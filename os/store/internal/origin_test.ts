/** Stores whose tables an operator empties or drops. */
// test: slow, on bun
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, system } from "../../../mod.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { openStore } from "../../../tests/support/engines.ts";
import { accountWith, ownedDatabase } from "../../../tests/support/sql_databases.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { stores } from "../../kv/stores.ts";
import { auth, kv, table } from "../../mod.ts";

const notes = kv("notes", z.string());
const sales = table("sales", z.object({ cents: z.number() }), { index: ["cents"] });
const TABLES = {
  sqlite: ["kv", "change", "forgotten"],
  postgres: ["muon_kv", "muon_kv_head"],
  mariadb: ["muon_kv"],
};

const machine = await system();
/** Shortens the pause between two reads of the origin. */
const clock: Clock = {
  ...machine.clock,
  after: (ms, callback, options) =>
    machine.clock.after(ms === 5_000 && options?.background ? 20 : ms, callback, options),
};

interface Running extends AsyncDisposable {
  /** How many losses it has logged. */
  losses(): number;
  /** The response of `/readyz`, after its status. */
  readiness(): Promise<string>;
  /** Writes an entry, and reads it. */
  work(): Promise<void>;
}

async function start(url: string): Promise<Running> {
  const lines: string[] = [];
  const service = createService({
    ...withStore({ kv: url }, { ...machine, clock }),
    name: "shop",
    transport: "http",
    address: "127.0.0.1:0",
    uses: [notes, sales, auth],
    log: lineLogger((line) => lines.push(line)),
  });
  await service.start();
  return {
    losses: () => lines.filter((line) => /the store's tables were emptied or dropped/.test(line)).length,
    async readiness() {
      const response = await fetch(`http://${service.address}/readyz`);
      return `${response.status} ${await response.text()}`;
    },
    async work() {
      await service.use(notes).set("a", "b");
      assert.equal(await service.use(notes).get("a"), "b");
    },
    [Symbol.asyncDispose]: () => service[Symbol.asyncDispose](),
  };
}

for (const engine of ["sqlite", "postgres", "mariadb"] as const) {
  const skip = engine !== "sqlite" && without(engine);
  test(
    `${engine}: emptied and dropped tables fail the readiness until a restore or a restart`,
    { skip },
    async () => {
      await using database = await ownedDatabase(engine);
      const [entries] = TABLES[engine];
      const remove = async (verb: string): Promise<void> => {
        for (const name of TABLES[engine]) await database.run(`${verb} ${name}`);
      };
      for (const verb of ["DELETE FROM", "DROP TABLE"]) {
        await using running = await start(database.url);
        assert.match(await running.readiness(), /^200/);
        await database.run(`DROP TABLE IF EXISTS saved; CREATE TABLE saved AS SELECT * FROM ${entries}`);
        await remove(verb);
        await until(() => running.losses() === 1);
        await running.work();
        await using restarted = await start(database.url);
        assert.match(await restarted.readiness(), /^200/);
        await until(async () => (await running.readiness()).match(/^503|emptied or dropped/g)?.length === 4, {
          despiteErrors: true,
        });
        assert.equal(running.losses(), 1);

        const columns = `${engine === "mariadb" ? "`key`" : "key"}, revision, value`;
        await database.run(
          `DELETE FROM ${entries}; INSERT INTO ${entries}(${columns}) SELECT ${columns} FROM saved`,
        );
        await until(async () => (await running.readiness()).startsWith("200"), { despiteErrors: true });
      }
      {
        await using store = await openStore(database.url);
        assert.deepEqual(
          [await Array.fromAsync(store.kv.list("")), await Array.fromAsync(store.kv.dump!())],
          [[], []],
        );
      }
      if (engine === "sqlite") return;

      await database.run(`DELETE FROM ${entries}`);
      const url = await accountWith(database, "reader", "SELECT");
      await using reader = await connect(withStore({ kv: url }));
      const store = reader.use(stores).of("");
      await store.ready();
      await (await start(database.url))[Symbol.asyncDispose]();
      await store.ready();
      await remove("DROP TABLE");
      await assert.rejects(store.ready(), /muon sql store --dialect/);
      await until(() => assert.throws(() => store.throwIfEmptied(), { status: "data_loss" }) === undefined, {
        despiteErrors: true,
      });
    },
  );
}
