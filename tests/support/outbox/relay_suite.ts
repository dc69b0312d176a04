/** What every outbox does with bad events, several brokers, frozen processes and events for later. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { DURABLE_BROKER_KEY } from "../../../runtime/events/internal/other_brokers.ts";
import { outboxes } from "../../../runtime/events/outboxes.ts";
import { VirtualClock } from "../../../testing.ts";
import { copyTests } from "./copy_suite.ts";
import { timerFaultTests } from "./timer_faults_suite.ts";
import { timerTests } from "./timer_suite.ts";
import { type CreateStorage, DAY, down, numbers, start, UNHEARD } from "./world.ts";

/** Adds the tests for one kind of storage. */
export function relayTests(create: CreateStorage): void {
  timerTests(create);
  timerFaultTests(create);
  copyTests(create);

  test("an event that is too large, or cannot be read, harms only itself", async () => {
    await using world = await start(create);
    const shop = await world.process(
      "a",
      (_, word) => word === "large" ? new RefusedMessage("too large") : undefined,
    );
    await world.putOld("no header", "{", '"x"');
    await world.putOld("no-body", "{}", "{");
    for (const word of ["1", "large", "2"]) await shop.write("a", word);
    await world.until(async () => (await shop.state()).refused === 3 && shop.heard.length === 2);
    assert.deepEqual(shop.heard, ["1", "2"]);
    assert.match(world.lines.join(), /refuses an event of the outbox.*too large/);
  });

  for (const away of ["company", "partner", "own"] as const) {
    test(`while the ${away} broker is away, only its events wait, however many topics they have`, async () => {
      const [company, partner] = ["kafka://company.invalid", "nats://partner.invalid"];
      const externalTopics = {
        "größe.>": company,
        "shop.*.paid.>": company,
        "*.x_%": company,
        bills: company,
        "stock.*.*": partner,
      };
      const topics = {
        company: ["größe.1", "größe.1.2", "shop.ä.paid.1", "a.x_%", "bills"],
        partner: ["stock.1.2"],
        own: [
          ...["größe", "Größe.1", "shop.1.2.paid.3", "shop.1.paid", "a.b.x_%", "a.xy%", "a.x_%y", "x_%"],
          ...["muon.x_%", "Bills", "bills.1", "stock.1", "stock.1.2.3"],
        ],
      };
      const prefix = { company: "größe.", partner: "stock.1.", own: "mail." }[away];
      const waiting = [...numbers(110).map((n) => prefix + n), ...topics[away]];
      const others = Object.values(topics).flat().filter((name) => !waiting.includes(name));
      await using world = await start(create);
      let isAway = true;
      const shop = await world.process(
        "a",
        (name) => isAway && waiting.includes(name) ? down() : undefined,
        { externalTopics },
      );
      for (const name of [...waiting, ...others]) await shop.write(name, name, { key: "k" });
      // To find 110 failing topics one by one would take far longer than these small steps reach.
      await world.until(() => shop.heard.length === others.length, 10);
      assert.deepEqual(shop.heard, others);
      isAway = false;
      await world.until(() => shop.heard.length >= others.length + waiting.length);
      assert.deepEqual(shop.heard.slice(others.length).sort(), waiting.sort());
    });
  }

  test("a topic that keeps failing waits in order, while the others go on", async () => {
    await using world = await start(create);
    let denied = true;
    const shop = await world.process(
      "a",
      (name) => denied && name === "secret" ? new MuonError("permission_denied", "no") : undefined,
    );
    const secrets = Array.from({ length: 120 }, (_, n) => `secret ${n}`);
    for (const word of secrets) await shop.write("secret", word);
    for (const word of ["1", "2"]) await shop.write("open", word);
    await world.until(() => shop.heard.length === 2);
    await shop.write("open", "3");
    await world.until(() =>
      /events of a topic wait.*"secret"/.test(world.lines.join()) && shop.heard.length === 3
    );
    denied = false;
    await world.until(() => shop.heard.length === 123);
    assert.deepEqual(shop.heard, ["1", "2", "3", ...secrets]);
  });

  test("after the broker was away for long, the events of all topics keep their order", async () => {
    await using world = await start(create);
    let attempts = 0;
    let [away, returning] = [true, false];
    const shop = await world.process("a", (_, word) => {
      // Within a round, a broker that returns looks like one that refuses a single topic.
      if (returning && word === "0") away = false;
      return away ? (attempts++, down()) : undefined;
    });
    for (const [at, name] of [..."abab"].entries()) await shop.write(name, `${at}`);
    await world.until(() => attempts > 14, 250);
    returning = true;
    await shop.write("c", "4");
    await world.until(() => shop.heard.length === 5);
    assert.deepEqual(shop.heard, ["0", "1", "2", "3", "4"]);
  });

  test("events for later are listed by time, found by id, and one is delivered now", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    const day = 86_400_000;
    await shop.write("a", "replaced", { id: "1", delay: day });
    await shop.write("b", "other topic", { id: "1", delay: 3 * day });
    await shop.write("a", "other id", { id: "2", delay: 2 * day });
    await shop.write("a", "plain");
    await world.until(() => shop.heard.length === 1);
    await shop.write("a", "wanted", { id: "1", delay: 4 * day });
    const find = async (query: object) =>
      (await shop.later().findScheduled({ limit: 9, ...query })).map(({ topic, message }) =>
        topic + message.id
      );
    assert.deepEqual(await find({ limit: 2 }), ["a2", "b1"]);
    assert.deepEqual(await find({ bytes: 15 }), ["a2", "b1"]);
    assert.deepEqual(await find({ id: "1" }), ["b1", "a1"]);
    assert.deepEqual(await find({ topic: "a" }), ["a2", "a1"]);
    assert.equal(await shop.later().deliverNow("a", "1"), true);
    await world.until(() => shop.heard.length === 2);
    assert.deepEqual([shop.heard, await find({})], [["plain", "wanted"], ["a2", "b1"]]);
    assert.equal(await shop.later().deliverNow("a", "1"), false);
  });

  test("an event goes only to its writer's broker, until it is reassigned", async () => {
    await using world = await start(create);
    const shop = await world.process("redis://ada:secret@old", down);
    const blog = await world.process("new");
    const written = world.clock.wall();
    for (const word of ["1", "2"]) await shop.write("a", word);
    await shop.write("a", "later", { delay: 400_000 });
    await shop.mesh[Symbol.asyncDispose]();
    await blog.write("a", "own");
    await world.until(() => /wait for another broker.*redis:\/\/old:6379/.test(world.lines.join()), 20_000);
    await world.until(async () => (await blog.state()).lanes.length < 2);
    assert.deepEqual([blog.heard, await world.old()], [["own"], []]);
    assert.deepEqual((await blog.state()).lanes, [
      { broker: "redis://old:6379", waiting: 2, oldest: written, scheduled: 1, next: written + 400_000 },
    ]);

    assert.equal(await blog.mesh.use(outboxes).reassign("redis://old:6379", "redis://new:6379"), 3);
    // While a server was slow, the virtual time may have passed that of the fourth.
    await world.until(() => blog.heard.length >= 3);
    await world.until(() => blog.heard.length === 4, 20_000);
    assert.deepEqual(blog.heard, ["own", "1", "2", "later"]);
    assert.ok(blog.times[3]! >= written + 400_000);
  });

  test("cancelEvent of the process deletes a timer in its outbox, although its broker has no timers", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    for (const id of ["paid", "unpaid"]) await shop.write("a", id, { id, delay: 60_000 });
    const cancel = (topic: string, id: string): Promise<boolean> => shop.mesh.cancelEvent(topic, id);
    assert.deepEqual([await cancel("b", "paid"), await cancel("a", "paid"), await cancel("a", "paid")], [
      false,
      true,
      false,
    ]);
    await world.until(() => shop.heard.length > 0, 10_000);
    assert.deepEqual([shop.heard, await cancel("a", "unpaid")], [["unpaid"], false]);
    assert.equal(world.logged(/"level":"error"/), 0);
  });

  test("a write refuses a key for a broker without order, and a key that is stored is still published", async () => {
    await using world = await start(create);
    await world.leave("a", ["stored"], { key: "order" });
    const shop = await world.process("a", undefined, { isOrdered: false });
    await assert.rejects(async () => await shop.write("a", "refused", { key: "order" }), /keeps no order/);
    await shop.write("a", "plain");
    await world.until(() => shop.heard.length === 2);
    assert.deepEqual(shop.heard.toSorted(), ["plain", "stored"]);
  });

  for (const topic of [UNHEARD, "heard"]) {
    test(`an event on the topic ${topic}, whose queue is on another broker, stays refused until it is reassigned`, async () => {
      await using world = await start(create);
      const shop = await world.process("a");
      const metadata = { subscriber: "true", topic, [DURABLE_BROKER_KEY]: "redis://b:6379" };
      const record = {
        name: "shipping",
        version: "1",
        metadata: {},
        endpoints: [{ name: "Shipping.Ship", request: null, response: null, metadata }],
        nodes: [{ id: "1", address: "shipping:1", metadata: {} }],
      };
      await shop.mesh.registry.register(record, { ttl: DAY });
      for (const word of ["1", "2"]) await shop.write(topic, word, { key: "order" });
      await shop.write("a", "other", { key: "order" });
      const misdirected = [{ broker: "redis://a:6379", events: 2 }];
      const isRefused = async () => {
        const state = await shop.state();
        return state.lanes.length === 0 && state.refused === 2;
      };
      await world.until(isRefused);
      assert.deepEqual([shop.heard, (await shop.state()).misdirected], [["other"], misdirected]);
      assert.equal(world.logged(/their queues are on another broker/), 1);

      // The same broker gets another try, for the case that the subscriber has moved.
      assert.equal(await shop.reassign("redis://a:6379", "redis://a:6379"), 2);
      await world.until(isRefused);

      await shop.mesh.registry.deregister(record);
      const repaired = await world.process("b");
      await repaired.write("a", "new");
      await world.until(() => repaired.heard.length === 1);
      await world.clock.advance(20_000);
      assert.deepEqual([repaired.heard, (await repaired.state()).misdirected], [["new"], misdirected]);

      assert.equal(await repaired.reassign("redis://a:637", "redis://b:6379"), 0);
      assert.equal(await repaired.reassign("redis://a:6379", "redis://b:6379"), 2);
      await world.until(async () => (await repaired.state()).lanes.length === 0);
      const { refused, misdirected: left } = await repaired.state();
      assert.deepEqual([repaired.heard, shop.heard.length, refused, left], [
        ["new", "1", "2"],
        1,
        0,
        undefined,
      ]);
    });
  }

  test("events of an earlier release go to any broker, before later ones, and so do reassigned ones", async () => {
    await using world = await start(create);
    let away = true;
    const shop = await world.process("a", () => away ? down() : undefined);
    await world.putOld("first", "{}", '"old"');
    await shop.write("a", "new");
    await world.until(() => /events wait in the outbox/.test(world.lines.join()));
    away = false;
    await world.until(() => shop.heard.length === 2);
    assert.deepEqual(shop.heard, ["old", "new"]);

    away = true;
    await shop.write("a", "now", { id: "now" });
    await shop.write("a", "later", { delay: DAY });
    assert.equal(await shop.mesh.use(outboxes).reassign("redis://a:6379", "any"), 1);
    await shop.mesh[Symbol.asyncDispose]();
    const other = await world.process("b");
    await world.until(() => other.heard.length > 0);
    assert.deepEqual(other.heard, ["now"]);
  });

  test("another process takes over from one that is frozen while it publishes", async () => {
    await using world = await start(create);
    const [frozen, thawed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const stopped = new VirtualClock({ start: world.clock.wall() });
    const first = await world.process("a", () => (frozen.resolve(), thawed.promise), { clock: stopped });
    await first.write("a", "1");
    // MySQL announces no commit, so its outbox needs time to find one.
    for (let isFrozen = false; world.polls && !isFrozen; await stopped.advance(5)) {
      isFrozen = await Promise.race([frozen.promise.then(() => true), world.pause!().then(() => false)]);
    }
    await frozen.promise;
    const second = await world.process("a");
    await second.write("a", "2");
    await world.until(() => second.heard.length === 2);
    assert.deepEqual(second.heard, ["1", "2"]);
    thawed.resolve();
  });

  test("events for later outlast their process, come in the order of their times, and can be canceled", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    const now = world.clock.wall();
    await shop.write("a", "third", { delay: 90 * DAY });
    await shop.write("a", "replaced", { delay: DAY, id: "twice" });
    await shop.write("b", "first", { at: new Date(now + 2 * DAY), id: "twice" });
    await shop.write("a", "canceled", { delay: DAY, id: "one" });
    await shop.write("a", "replaced", { delay: DAY, id: "past" });
    await shop.write("a", "past", { at: new Date(0), id: "past" });
    await world.until(() => shop.heard.length === 1, 1);
    await shop.write("a", "second", { delay: 3 * DAY, id: "twice" });
    const canceled = [];
    for (const id of ["one", "one", "past"]) canceled.push(await world.cancel(shop.mesh, "a", id));
    assert.deepEqual(canceled, [true, false, false]);
    await shop.mesh[Symbol.asyncDispose]();
    assert.deepEqual([shop.heard, await world.old()], [["past"], []]);

    await world.retryAll?.();
    await world.clock.advance(4 * DAY);
    const next = await world.process("a");
    await world.until(() => next.heard.length === 2);
    assert.equal(await world.cancel(next.mesh, "a", "twice"), false);
    await next.mesh[Symbol.asyncDispose]();
    await world.clock.advance(now + 90 * DAY - 2_000 - world.clock.wall());
    const last = await world.process("a");
    await world.until(() => last.heard.length === 1);
    assert.deepEqual([next.heard, last.heard], [["first", "second"], ["third"]]);
    assert.ok(last.times[0]! >= now + 90 * DAY);
  });

  test("refuses wrong options before anything is written", async () => {
    await using world = await start(create);
    const shop = await world.process("a");
    for (const options of [{ delay: -1 }, { delay: "1s" }, { at: 5 }, { at: new Date(NaN) }, { id: "a b" }]) {
      await assert.rejects(shop.write("a", "x", options as never), /Option "(delay|at|id)"/);
    }
    assert.deepEqual((await shop.state()).lanes, []);
  });
}
