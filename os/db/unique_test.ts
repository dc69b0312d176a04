/** What a table does for `unique`, `has` and `offset`. The suite `db` tests the stores. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, Method, Service, topic } from "../../mod.ts";
import { definePlugin, type PluginContext } from "../../plugin.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { VirtualClock } from "../../testing.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { withStore } from "../../tests/support/stores.ts";
import { stores } from "../kv/stores.ts";
import { type Db, duplicateField, event, type Query, table } from "../mod.ts";
import { serveOs } from "../services.ts";
import { MemoryKv } from "../store/drivers/memory.ts";

const User = z.object({ email: z.string().toLowerCase(), tags: z.array(z.string()).optional() });
const users = table("users", User, { unique: ["email"] });
const plain = table("users", User);
const tagged = table("users", User, { index: ["tags[]"] });
const ann = { email: "ann@example.com", tags: ["tea"] };
const where = { tags: { has: "tea" } };
const options = (clock = new VirtualClock()) => withStore({ kv: "memory:" }, createVirtualSystem({ clock }));

test("wrong uses neither compile nor run", async () => {
  await using mesh = await connect(options());
  const find = (query: Query<z.infer<typeof User>>) => Array.fromAsync(mesh.use(users).find(query));
  const refuses = (query: Parameters<typeof find>[0]) =>
    assert.rejects(find(query), { status: "invalid_argument" });
  await find({ where: { ...where, email: { from: "a" } }, offset: 1 });
  // @ts-expect-error: the items are texts
  await find({ where: { email: "a", tags: { has: 1 } } });
  // @ts-expect-error: not a list
  await find({ where: { email: { has: "a" } } });
  // @ts-expect-error: has stands alone
  await refuses({ where: { tags: { has: "tea", in: [] } } });
  for (const has of [undefined, null, ["tea"], NaN, "\0"] as never[]) {
    await refuses({ where: { tags: { has } } });
  }
  for (const offset of [-1, 0.5, Infinity, "1", null] as never[]) await refuses({ offset });
  // @ts-expect-error: a list cannot be unique
  assert.throws(() => table("users", User, { unique: ["tags[]"] }), /unique of the table users/);
  // @ts-expect-error: no such list
  assert.throws(() => table("users", User, { index: ["'[]"] }), /index of the table users/);
});

test("the schema decides which values are equal, and a refused write leaves no event", async () => {
  await using mesh = await connect(options());
  const store = mesh.use(stores).of("");
  await mesh.use(users).set("1", ann);
  const publish = event(topic("joined", User), ann, { delay: 60_000 });
  const write = (email: string) => mesh.use(users).set("2", { email }, { publish });
  assert.equal(await write("Ann@Example.com").catch(duplicateField), "email");
  assert.deepEqual(await Array.fromAsync(store.list("muon.outbox")), []);
  await write("bob@example.com");
  assert.notDeepEqual(await Array.fromAsync(store.list("muon.outbox")), []);
  for (
    const other of [
      undefined,
      await mesh.use(users).set("1", ann, { revision: 0 }).catch((error) => error),
    ]
  ) {
    assert.equal(duplicateField(other), undefined);
  }
});

test("a caller learns the field, and only the log has the keys of existing duplicates", async () => {
  @Service("shop")
  class Shop {
    @Method()
    async join(_: void, ctx: Context) {
      await ctx.use(users).set("new", ann);
    }
  }
  const lines: string[] = [];
  await using service = createService({ ...options(), log: lineLogger((line) => lines.push(line)) }).handle(
    Shop,
  );
  await service.start();
  for (const key of ["secret1", "secret2"]) await service.use(plain).set(key, ann);
  const join = () => service.client<Shop>("shop").join().catch((error) => error);
  const error = await join();
  assert.match(error.message, /failed_precondition.*unique field email/);
  assert.doesNotMatch(JSON.stringify(error), /secret/);
  assert.match(lines.join(), /secret1.*secret2/);
  await service.use(users).delete("secret2");
  assert.equal(duplicateField(await join()), "email");
});

test("a readiness check after the start, which anyone can read, has no keys", async () => {
  await using mesh = await connect(options());
  for (const key of ["secret1", "secret2"]) await mesh.use(plain).set(key, ann);
  await assert.rejects(async () => await users.ready!(mesh.use(users)), {
    detail: "The table users has duplicates in its unique field email. The service's log has their keys",
    details: undefined,
  });
});

test("the error for many duplicates is bounded", async () => {
  await using mesh = await connect(options());
  for (let n = 0; n < 72; n++) await mesh.use(plain).set(`${n}`, { email: `${n % 12}` });
  const { detail, details } = await mesh.use(users).set("new", ann).catch((error) => error);
  assert.match(detail, /, and more\./);
  assert.deepEqual(details[0].value.keys.map((keys: string[]) => keys.length), Array(10).fill(5));
});

test("a field that the store has lost becomes unique again after a minute", async () => {
  const clock = new VirtualClock();
  await using mesh = await connect(options(clock));
  const db = await mesh.use(stores).of("").open() as Db;
  await mesh.use(users).set("1", ann);
  await db.dropUnique!({ table: "users", field: "email" });
  await mesh.use(users).set("1", ann);
  assert.deepEqual(await db.listUnique!(), []);
  await clock.advance(60_000);
  assert.equal(await mesh.use(users).set("2", ann).catch(duplicateField), "email");
});

test("the service muon.db passes all three on", async () => {
  const shared = options();
  await using os = serveOs(createService(shared), ["db"]);
  await os.start();
  await using service = createService({
    ...shared,
    settings: { kv: "memory:", db: "muon:" },
    name: "shop",
    uses: [users, tagged],
  });
  await service.start();
  await service.use(plain).set("1", ann);
  assert.equal(await service.use(plain).set("2", ann).catch(duplicateField), "email");
  assert.deepEqual(await Array.fromAsync(service.use(tagged).find({ where, offset: 1 })), []);
});

for (const db of ["basic:", "muon:"]) {
  test(`a store without these abilities refuses them, as ${db}`, async () => {
    const create = ({ system }: PluginContext) =>
      Object.assign(new MemoryKv(system), { name: "basic", queryOptions: undefined, addUnique: undefined });
    const shared = { ...options(), plugins: [definePlugin({ kind: "db", name: "basic", create })] };
    await using os = serveOs(createService({ ...shared, settings: { kv: "memory:", db: "basic:" } }), ["db"]);
    await os.start();
    const own = { ...shared, settings: { kv: "memory:", db } };
    const start = (used: typeof users) => createService({ ...own, name: "shop", uses: [used] }).start();
    await assert.rejects(start(users), /basic cannot keep email of users unique. Choose sqlite/);
    await assert.rejects(start(tagged), /basic cannot index the list tags/);
    await using mesh = await connect(own);
    await assert.rejects(mesh.use(users).set("1", ann), { status: "unimplemented" });
    await assert.rejects(mesh.use(plain).count({ where }), /basic cannot search the list tags/);
    await assert.rejects(
      Array.fromAsync(mesh.use(plain).find({ offset: 1 })),
      /basic cannot skip.*Use after/,
    );
    assert.deepEqual(await Array.fromAsync(mesh.use(plain).find({ offset: 0 })), []);
  });
}
