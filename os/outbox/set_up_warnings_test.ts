/** `tests/layers/` has the real ORMs, whose classes are tracked for good after the first test. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { inSqlite } from "../../tests/support/outbox/storages.ts";
import { down, start } from "../../tests/support/outbox/world.ts";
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
  "its client": [1, ({ database }) => outbox(database)],
  "the option orm": [0, ({ database }, orm) => outbox(database, { orm: resourceOf(orm) })],
  "a promise in the option orm": [
    0,
    ({ database }, orm) => outbox(database, { orm: resourceOf(Promise.resolve(orm)) }),
  ],
  "the ORM": [0, (_, orm) => outbox(resourceOf(orm))],
};

for (const [name, create] of Object.entries(ORMS)) {
  for (const [form, [warnings, outboxOf]] of Object.entries(FORMS)) {
    if (name === "Kysely" && form === "the ORM") continue;
    test(`an outbox that gets ${form} warns ${warnings} times of the transactions of ${name}`, async () => {
      await using world = await start(inSqlite);
      const orm = create(world.sql);
      const events = outboxOf(world, orm);
      const { mesh } = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
      for (const key of "12") await world.transact(() => mesh.use(events).first(orm, { key, scope: "a" }));
      await world.transact(() => mesh.use(events).publish(orm, "a", "word"));
      assert.equal(world.logged(new RegExp(`has not seen this ORM.*"orm":"${name}"`)), warnings);
    });
  }
}

test("a layer of the program may have a member orm, and its transactions get no warning", async () => {
  await using world = await start(inSqlite);
  const events = outbox(world.database, { run() {}, orm: "mine" });
  const { mesh } = await world.process("a", undefined, { open: (mesh) => mesh.use(events) });
  await world.transact(() => mesh.use(events).publish(ORMS.Kysely(), "a", "word"));
  assert.equal(world.logged(/has not seen this ORM/), 0);
});

test("a service warns once if it publishes through an outbox that it does not open at its start", async () => {
  for (
    const [optionsOf, warnings] of [
      [() => ({ service: "shop" }), 1],
      [() => ({}), 0],
      [(events) => ({ service: "shop", uses: [events] }), 0],
      [
        (events) => ({
          service: "shop",
          uses: [{ name: "orders", open: ({ use }) => use(events), close() {} }],
        }),
        0,
      ],
    ]
  ) {
    await using world = await start(inSqlite);
    const shop = await world.process("a", undefined, optionsOf(world.events));
    assert.equal(world.logged(/not in uses/), 0);
    for (const word of "ab") await shop.write("a", word, { delay: 1_000 });
    assert.equal(world.logged(/not in uses/), warnings);
  }
});

test("a listed outbox whose database opens only after the start gets no warning", async () => {
  await using world = await start(inSqlite);
  let opened = 0;
  const open = () => opened++ === 0 ? assert.fail(down()) : world.sql;
  const events = outbox({ name: "sql", open, close() {} });
  const { mesh } = await world.process("a", undefined, { service: "shop", uses: [events], open() {} });
  await world.transact((sql) => mesh.use(events).publish(sql, "a", "word"));
  assert.deepEqual([opened, world.logged(/not in uses/)], [2, 0]);
});
