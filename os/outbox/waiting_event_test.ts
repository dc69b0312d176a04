/** What an event keeps on its way through an outbox, and when it leaves. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createService, Service, SILENT, Subscribe } from "../../mod.ts";
import { ACCOUNT_HEADER } from "../../runtime/events/credentials.ts";
import { FENCE } from "../../runtime/base/model/metadata.ts";
import { createVirtualSystem, inMemory } from "../../testing.ts";
import { inKv, inSqlite } from "../../tests/support/outbox/storages.ts";
import { down, numbers, start } from "../../tests/support/outbox/world.ts";

for (const [name, storage] of Object.entries({ "a store": inKv, SQLite: inSqlite })) {
  describe(`an event in ${name}`, () => {
    test("keeps its id, key and metadata, but no credentials and no header of the outbox", async () => {
      await using world = await start(storage);
      const shop = await world.process("a");
      await shop.write("a", "plain", { id: "1" });
      assert.equal(world.logged(/credentials are left out/), 0);
      await shop.write("a", "full", { id: "2", key: "ada", metadata: { tenant: "acme", cookie: "s3cret" } });
      await world.clock.advance(0);
      assert.deepEqual(shop.messages.map(({ id, key, header }) => [id, key, header.tenant]), [
        ["1", undefined, undefined],
        ["2", "ada", "acme"],
      ]);
      assert.doesNotMatch(JSON.stringify(shop.messages), /s3cret|outbox|account/i);
    });

    test("keeps its account, and its bytes if it is a protobuf message", async () => {
      await using world = await start(storage);
      const shop = await world.process("a");
      const header = { "Content-Type": "application/protobuf", [ACCOUNT_HEADER]: '{"id":"ada"}' };
      await world.putOld("1", JSON.stringify(header), '"bytes"');
      await world.clock.advance(2_000);
      assert.deepEqual(shop.heard, ["bytes"]);
      for (const name of Object.keys(header)) assert.equal(shop.messages[0].header[name], header[name]);
    });

    test("cannot be written for a pattern of topics", async () => {
      await using world = await start(storage);
      const shop = await world.process("a");
      await assert.rejects(shop.write("order.*", "x"), {
        name: "TypeError",
        message: /"order\.\*".*pattern/,
      });
      const { lanes, refused } = await shop.state();
      assert.deepEqual([lanes, refused], [[], 0]);
    });

    test("is published in the millisecond in which it is due", async () => {
      await using world = await start(storage);
      const shop = await world.process("a");
      const now = world.clock.wall();
      for (const delay of [1_234, 0, 7, 2_500, 8]) await shop.write("a", "x", { delay });
      await world.clock.advance(3_000);
      assert.deepEqual(shop.times.map((time) => time - now), [0, 7, 8, 1_234, 2_500]);
    });

    test("counts as waiting since it was due", async () => {
      await using world = await start(storage);
      const shop = await world.process("a", down);
      const now = world.clock.wall();
      await shop.write("a", "x", { delay: 500 });
      await world.clock.advance(1_000);
      assert.deepEqual((await shop.state()).lanes, [{
        broker: "redis://a:6379",
        waiting: 1,
        oldest: now + 500,
        scheduled: 0,
      }]);
    });

    test("is published at once when it is reassigned to a running relay", async () => {
      await using world = await start(storage);
      await world.leave("a", ["left"]);
      const blog = await world.process("b");
      await blog.write("a", "own");
      await world.clock.advance(0);
      await blog.reassign("redis://a:6379", "redis://b:6379");
      await world.clock.advance(0);
      assert.deepEqual(blog.heard, ["own", "left"]);
    });

    test("of an earlier release does not overtake a backlog of several batches", async () => {
      await using world = await start(storage);
      await world.leave("a", numbers(101));
      await world.putOld("last", "{}", '"101"');
      const shop = await world.process("a");
      await world.clock.advance(0);
      assert.deepEqual(shop.heard, numbers(102));
    });
  });
}

test("an event gets the metadata that its handler forwards, but not the fence of a lock", async () => {
  await using world = await start(inSqlite);
  const system = createVirtualSystem({ clock: world.clock });
  const options = { ...inMemory(), system, log: SILENT };
  let metadata;
  @Service("shop", { forward: ["tenant", "color", FENCE] })
  class Shop {
    @Subscribe("cause", { everyNode: true })
    async cause(_, ctx) {
      await world.write(ctx, "effect", "x", { metadata: { color: "red" } });
    }

    @Subscribe("effect", { everyNode: true })
    effect(_, ctx) {
      metadata = ctx.metadata;
    }
  }
  await using service = createService(options).handle(Shop);
  await service.start();
  await service.publish("cause", 1, { metadata: { tenant: "acme", color: "blue", [FENCE]: "x" } });
  await world.until(() => metadata);
  assert.deepEqual(["tenant", "color", FENCE].map((key) => metadata.get(key)), [
    "acme",
    "red",
    undefined,
  ]);
});
