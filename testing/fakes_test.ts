import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { bind, type Context, createService, Method, Service, type Throws, topic } from "../mod.ts";
import { accountOf, config, event, type Outbox } from "../os/mod.ts";
import { fakeConfig, fakeContext, fakeOutbox, inMemory, replace } from "../testing.ts";

const placed = topic("placed", z.number());
const tx = {};

test("a fake context records the response, the events and the background work", async () => {
  const ctx = fakeContext({ metadata: { tenant: "beta" }, signal: AbortSignal.abort() });
  for (const cookie of ["a=1", "b=2"]) ctx.setHeader({ "set-cookie": cookie });
  ctx.setTrailer({ cost: "3" });
  ctx.setHttpStatus(201);
  ctx.waitUntil(ctx.detach().publish(placed, 7, { key: ctx.metadata.get("tenant")! }));
  const { id } = await ctx.publish("reminded", {}, { delay: 5 });
  assert.equal(await ctx.cancelEvent("reminded", id), true);

  assert.deepEqual(await Promise.all(ctx.background), [{ id: "event-1", accepted: 1 }]);
  assert.deepEqual(ctx.published, [{ topic: "placed", event: 7, id: "event-1", key: "beta" }]);
  assert.equal(ctx.response.header.get("set-cookie"), "a=1\tb=2");
  assert.equal(ctx.response.trailer.get("cost"), "3");
  assert.equal(ctx.response.httpStatus, 201);
  assert.ok(ctx.metadata.has("traceparent"));
  assert.ok(ctx.signal.aborted && !ctx.detach().signal.aborted);
});

test("a fake context has only the resources and services that a test provides", () => {
  const sql = { name: "sql", open: (): string => assert.fail("the real resource is opened") };
  assert.equal(fakeContext({ resources: [[sql, "fake"]] }).use(sql), "fake");
  const ctx = fakeContext();
  assert.throws(() => ctx.use(sql), /resource "sql": provide it with fakeContext\({ resources }\)/);
  assert.throws(() => ctx.use(sql), /A transaction takes no fakes.*inMemory\(\)/);
  assert.throws(() => ctx.client("shop"), /fakeContext\({ client }\)/);
  assert.throws(() => ctx.call("shop", "Shop.Buy"), /fakeContext\({ call }\)/);
  assert.throws(() => ctx.read(placed), /fakeContext\({ read }\)/);
});

test("the fakes complete those that were written before an interface grew", async () => {
  const { setHttpStatus: _, ...ownContext }: Context = fakeContext({ service: "shop" });
  const ctx: Context = fakeContext(ownContext);
  ctx.setHttpStatus(201);
  assert.equal(ctx.service, "shop");

  const ownOutbox: Omit<Outbox<object>, "publishAll"> = {
    publish: (_tx, _topic, cents) => Promise.resolve(`own ${cents}`),
    cancelEvent: () => Promise.resolve(false),
    first: () => Promise.resolve(true),
  };
  const events: Outbox<object> = { ...fakeOutbox(), ...ownOutbox };
  assert.deepEqual(await events.publishAll(tx, [event(placed, 1), event(placed, 2)]), ["own 1", "own 2"]);
});

test("a fake outbox replaces and cancels only events for later", () => {
  const events = fakeOutbox({ sync: true }) satisfies Outbox<object, string, boolean>;
  const timers = [1, 2].map((cents) => event(placed, cents, { id: "timer", delay: 5 }));
  assert.deepEqual(events.publishAll(tx, [...timers, event(placed, 3)]), ["timer", "timer", "event-1"]);
  assert.deepEqual(events.published.map(({ event }) => event), [2, 3]);
  assert.equal(events.cancelEvent(tx, placed, "event-1"), false);
  assert.equal(events.cancelEvent(tx, "other", "timer"), false);
  assert.equal(events.cancelEvent(tx, placed, "timer"), true);
  assert.deepEqual(events.published, [{ topic: "placed", event: 3, id: "event-1" }]);
});

test("first of a fake outbox is true once for the event, and once for each key of a scope", async () => {
  const events: Outbox<object> = fakeOutbox();
  for (const expected of [true, false]) {
    assert.equal(await events.first(tx), expected);
    for (const id of [{ key: "7", scope: "mails" }, { key: "7", scope: "credits" }]) {
      assert.equal(await events.first(tx, id), expected);
    }
  }
});

test("a fake outbox returns promises, unless it has the option sync", () => {
  // @ts-expect-error The outbox of SQLite needs `sync`.
  const events: Outbox<object, string, boolean> = fakeOutbox();
  assert.ok(events.first(tx) as unknown instanceof Promise);
  // @ts-expect-error The option is unknown.
  assert.throws(() => fakeOutbox({ synchronous: true }), /synchronous/);
});

test("a fake context uses the methods and getters of a class", async () => {
  class Counting {
    #sent = 0;
    publish() {
      return Promise.resolve({ id: `${++this.#sent}`, accepted: 1 });
    }
    get endpoint() {
      return `sent ${this.#sent}`;
    }
    remaining() {
      return 1;
    }
  }
  class Own extends Counting {
    get metadata() {
      return { tenant: "beta" };
    }
    override remaining() {
      return 5;
    }
  }
  const ctx = fakeContext(new Own());
  await ctx.publish(placed, 1);
  await ctx.detach().publish(placed, 2);
  assert.equal(ctx.endpoint, "sent 2");
  assert.equal(ctx.remaining(), 5);
  assert.equal(ctx.metadata.get("tenant"), "beta");
});

test("the fake context of an event has a unique id for its topic and id", () => {
  const idOf = (endpoint: string, eventId?: string) => fakeContext({ endpoint, eventId }).uniqueEventId;
  assert.match(idOf("a", "1")!, /^[0-9a-f]{32}$/);
  assert.equal(new Set([idOf("a", "1"), idOf("a", "1"), idOf("a", "2"), idOf("b", "1")]).size, 3);
  assert.equal(idOf("a"), undefined);
  assert.equal(fakeContext({ eventId: "1", uniqueEventId: "own" }).uniqueEventId, "own");
});

test("first of a fake outbox refuses a missing key, as a real outbox does", () => {
  for (const id of [undefined, "", { key: "" }, { key: fakeContext().uniqueEventId! }]) {
    assert.throws(() => fakeOutbox().first(tx, id as never), /key must be a text/);
  }
});

test("fakeContext creates declared errors", () => {
  const ctx: Context & Throws<{ Full: { status: "aborted"; data: z.ZodType<{ since: Date }> } }> =
    fakeContext();
  const { type, data } = Object(ctx.error("Full", { since: new Date(5) }));
  assert.deepEqual([type, data], ["Full", { since: new Date(5) }]);
});

test("a fake context has an account, also in a layer and after detach", () => {
  const ctx = fakeContext({ account: { id: "ada" } });
  assert.deepEqual(accountOf(ctx), { id: "ada", scopes: [], claims: {} });
  assert.equal(ctx.use(bind("user", (context) => accountOf(context.detach())?.id)), "ada");
  const admin = { id: "bob", scopes: ["admin"], claims: { tenant: "acme" } };
  assert.deepEqual(accountOf(fakeContext({ account: admin })), admin);
  assert.equal(accountOf(fakeContext()), undefined);
});

test("a fake config has the values of the test, and the defaults of its schema", async () => {
  const mail = config(
    "mail",
    z.object({
      key: z.string(),
      smtp: z.object({ port: z.number().default(25), tls: z.boolean().default(true) }),
    }),
  );
  const fake = fakeConfig(mail, { key: "k", smtp: { tls: false } });
  const expected = { key: "k", smtp: { port: 25, tls: false } };
  assert.deepEqual(await fakeContext({ resources: [[mail, fake]] }).use(mail).get(), expected);

  @Service("mailer", { uses: [mail] })
  class Mailer {
    @Method({ output: z.unknown() })
    async settings(_: void, ctx: Context) {
      return [await ctx.use(mail).get(), ...await Array.fromAsync(ctx.use(mail).watch())];
    }
  }
  await using service = createService({
    ...inMemory({ isolated: true }),
    logLevel: "warn",
    uses: [replace(mail, fake)],
  })
    .handle(Mailer);
  await service.start();
  assert.deepEqual(await service.client<Mailer>("mailer").settings(), [expected, expected]);

  assert.throws(() => fakeConfig(mail, { smtp: {} }), /values of the config mail.*key/);
  // @ts-expect-error: it is no config
  assert.throws(() => fakeConfig({ name: "other", open() {} }, {}), /needs a config/);
});
