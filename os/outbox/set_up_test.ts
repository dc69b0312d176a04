/** `tests/os/orms/` has the real ORMs, whose classes are tracked for good after the first test. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { inSqlite } from "../../tests/support/outbox/storages.ts";
import { down, start } from "../../tests/support/outbox/world.ts";
import { createService, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { outbox } from "./outbox.ts";

const resourceOf = (value) => ({ name: "db", open: () => value, close() {} });

/** Each returns an object of new classes, which passes for a database and for its transaction. */
const ORMS = {
  Drizzle(client) {
    class Session {
      client = client;
      transaction() {}
    }
    return { selectDistinct() {}, session: new Session() };
  },
  Kysely() {
    class Builder {
      execute() {}
    }
    class Kysely {
      isTransaction = true;
      executeQuery() {}
      selectFrom() {}
      withoutPlugins = () => new Kysely();
      getExecutor = () => ({ provideConnection: (use) => use({}) });
      transaction() {
        return new Builder();
      }
    }
    return new Kysely();
  },
};

const FORMS = {
  "its client": [true, ({ database }) => outbox(database)],
  "the option orm": [false, ({ database }, orm) => outbox(database, { orm: resourceOf(orm) })],
  "a promise in the option orm": [
    false,
    ({ database }, orm) => outbox(database, { orm: resourceOf(Promise.resolve(orm)) }),
  ],
  "the ORM": [false, (_, orm) => outbox(resourceOf(orm))],
};

for (const [name, create] of Object.entries(ORMS)) {
  for (const [form, [isRefused, outboxOf]] of Object.entries(FORMS)) {
    if (name === "Kysely" && form === "the ORM") continue;
    test(`an outbox that gets ${form} ${isRefused ? "refuses" : "accepts"} the transactions of ${name}`, async () => {
      await using world = await start(inSqlite);
      const orm = create(world.sql);
      const events = outboxOf(world, orm);
      const { mesh } = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
      const uses = [
        () => mesh.use(events).first(orm, { key: "1", scope: "a" }),
        () => mesh.use(events).publish(orm, "a", "word"),
      ];
      for (const use of uses) {
        if (!isRefused) assert.ok(await world.transact(use));
        else {await assert.rejects(async () =>
            await world.transact(use), new RegExp(`has not seen ${name}.*orm: db`));}
      }
    });
  }
}

test("a layer of the program may have a member orm, and must have seen an ORM, too", async () => {
  await using world = await start(inSqlite);
  const events = outbox(world.database, { run() {}, orm: "mine" });
  const { mesh } = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
  const publishIn = async (open) => await world.transact(() => mesh.use(events).publish(open, "a", "word"));
  assert.ok(await publishIn(world.sql));
  await assert.rejects(publishIn(ORMS.Kysely()), /has not seen Kysely/);
});

test("a service cannot publish through an outbox that it does not open at its start", async () => {
  for (
    const [optionsOf, isRefused] of [
      [() => ({ service: "shop", uses: [] }), true],
      [() => ({}), false],
      [(events) => ({ service: "shop", uses: [events] }), false],
      [
        (events) => ({
          service: "shop",
          uses: [{ name: "orders", open: ({ use }) => use(events), close() {} }],
        }),
        false,
      ],
    ]
  ) {
    await using world = await start(inSqlite);
    const shop = await world.process("a", undefined, optionsOf(world.events));
    for (const word of "ab") {
      const write = async () => await shop.write("a", word, { delay: 1_000 });
      await (isRefused ? assert.rejects(write, /not in uses/) : write());
    }
    assert.equal((await shop.later().findScheduled({ limit: 9 })).length, isRefused ? 0 : 2);
  }
});

test("an outbox that is not in uses still publishes what it has stored, and a test may write to it", async () => {
  await using world = await start(inSqlite);
  await world.leave("a", ["stored"]);
  const shop = await world.process("a", undefined, { service: "shop", uses: [] });
  await world.until(() => shop.heard.length === 1);
  await using service = createService({ ...inMemory({ isolated: true }), name: "shop", log: SILENT });
  await service.start();
  assert.ok(await world.transact((sql) => service.use(outbox(resourceOf(sql))).publish(sql, "a", "word")));
});

test("a listed outbox whose database opens only after the start takes events", async () => {
  await using world = await start(inSqlite);
  let opened = 0;
  const open = () => opened++ === 0 ? assert.fail(down()) : world.sql;
  const events = outbox({ name: "sql", open, close() {} });
  const { mesh } = await world.process("a", undefined, { service: "shop", uses: [events], open() {} });
  await world.transact((sql) => mesh.use(events).publish(sql, "a", "word"));
  assert.equal(opened, 2);
});
