/** How the services on one SQL database share its outbox, with and without lanes of their own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Mesh, MuonError, type Resource } from "../../../mod.ts";
import { event, outbox } from "../../../os/mod.ts";
import { readOldestEntries } from "../../../os/outbox/sql/pages.ts";
import type { Statement } from "../../../os/outbox/sql/rows.ts";
import type { SqlTable } from "../../../os/outbox/sql/sql_table.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { SteppedClock } from "../stepped_time.ts";
import { moveTests } from "./move_suite.ts";
import type { AnyOutbox, SqlStorage } from "./storages.ts";
import { type CreateStorage, DAY, down, type Fails, numbers, start } from "./world.ts";

interface ServiceOptions {
  /** The option of its outbox. */
  readonly lane?: "service" | "common";
  readonly fails?: Fails;
  readonly clock?: SteppedClock;
  readonly externalTopics?: Readonly<Record<string, string>>;
  /** The address and the id of its broker. */
  readonly address?: string;
  readonly storedId?: () => Promise<string>;
}

async function startWorld(create: CreateStorage<SqlStorage>) {
  const world = await start(create);
  const response = Promise.withResolvers<void>();
  /** The events that any broker has accepted, in their order. */
  const heard: string[] = [];

  async function service(
    name: string,
    { lane = "service", address = "a", fails, ...more }: ServiceOptions = {},
  ) {
    const events = outbox(world.database as never, { lane }) as Resource<AnyOutbox>;
    const record: Fails = async (topic, word) => await fails?.(topic, word) ?? void heard.push(word);
    const open = (mesh: Mesh) => events.ready!(mesh.use(events));
    const process = await world.process(address, record, { ...more, service: name, open, uses: [events] });
    /** Writes events in one transaction. A word that has a colon begins with its key. */
    const write = (words: readonly string[], options = {}) =>
      world.transact((open) =>
        process.mesh.use(events).publishAll(
          open,
          words.map((word) => event(name, word, { key: /^(.*):/.exec(word)?.[1], ...options })),
        )
      );
    return { ...process, write };
  }

  /** Starts a service whose broker does not respond until `respond`. It keeps its lease meanwhile. */
  async function slowService(name: string, words: readonly string[], options = {}) {
    const clock = new SteppedClock(world.clock.wall());
    const slow = await service(name, { ...options, fails: () => response.promise, clock });
    await slow.write(words);
    await world.until(() => slow.tried.length === 1, 1, clock);
    // A lease ends by the server's clock, or in SQLite by the wall clock of the process that reads the lease.
    const renewing = setInterval(() => clock.advance(500), 500);
    void response.promise.then(() => clearInterval(renewing));
    return slow;
  }

  async function leave(name: string, words: readonly string[], options = {}) {
    const writer = await service(name, { ...options, fails: down });
    await writer.write(words);
    await writer.stop();
  }

  return {
    ...world,
    heard,
    service,
    slowService,
    leave,
    respond: response.resolve,
    /** Gives the event with an index to any broker. Positions may have gaps. */
    async giveToAnyBroker(index: number) {
      const positions = await world.column(
        "SELECT position FROM muon_outbox WHERE position > 0 ORDER BY position",
      );
      await world.query(
        `UPDATE muon_outbox SET refused = 'waits for any' WHERE position = ${positions[index]}`,
      );
    },
    /** Waits without letting so much time pass that a lease of SQLite ends. */
    soon: (holds: () => unknown) => world.until(holds, 1),
    [Symbol.asyncDispose]: () => (response.resolve(), world[Symbol.asyncDispose]()),
  };
}

/** Adds the tests for one database. */
export function laneTests(create: CreateStorage<SqlStorage>): void {
  test("an event waits only 5 seconds for another service's event of its key on another broker", async () => {
    await using world = await startWorld(create);
    const externalTopics = { orders: "kafka://company.invalid", bills: "kafka://company.invalid" };
    let isAway = true;
    const fails: Fails = (topic) => isAway && topic === "orders" ? down() : undefined;
    for (const name of ["orders", "bills", "mail"]) {
      await (await world.service(name, { externalTopics, fails })).write([`k:${name}`]);
    }
    const written = world.clock.now();
    await world.until(() => world.heard.length > 0);
    assert.deepEqual(world.heard, ["k:mail"]);
    assert.ok(world.clock.now() - written >= 5_000);
    isAway = false;
    await world.until(() => world.heard.length === 3);
    assert.deepEqual(world.heard, ["k:mail", "k:orders", "k:bills"]);
  });

  for (
    const [lane, other] of [["service", "service"], ["service", "common"], ["common", "service"]] as const
  ) {
    test(`an event in a ${lane} lane passes the backlog of a ${other} lane`, async () => {
      await using world = await startWorld(create);
      await world.slowService("billing", numbers(150), { lane: other });
      const accounts = await world.service("accounts", { lane });
      await accounts.write(["ada:reset"]);
      await world.soon(() => world.heard.length === 1);
      assert.deepEqual([accounts.heard, accounts.tried.length], [["ada:reset"], 1]);
      world.respond();
      await world.soon(() => world.heard.length >= 151);
      assert.deepEqual(world.heard.slice(1), numbers(150));
    });
  }

  test("an event waits for an earlier event of its key in another lane, and other keys pass it", async () => {
    await using world = await startWorld(create);
    await world.slowService("billing", ["0", "ada:billed"]);
    const accounts = await world.service("accounts");
    // More events wait than a page has.
    const waiting = numbers(120).map((number) => `ada:${number}`);
    await accounts.write([...waiting, "bob:reset", "no key"]);
    await world.soon(() => world.heard.length === 2);
    assert.deepEqual(world.heard, ["bob:reset", "no key"]);
    world.respond();
    await world.until(() => world.heard.length === 124, 10);
    assert.deepEqual(world.heard.slice(2), ["0", "ada:billed", ...waiting]);
  });

  test("the common lane keeps its whole order while its next event waits for a key", async () => {
    await using world = await startWorld(create);
    await world.slowService("billing", ["ada:billed"]);
    const accounts = await world.service("accounts", { lane: "common" });
    await accounts.write(["bob:before", "ada:reset", "bob:after"]);
    await world.soon(() => world.heard.length === 1);
    await accounts.stop();
    assert.deepEqual(world.heard, ["bob:before"]);
    world.respond();
    await world.service("mailer", { lane: "common" });
    await world.until(() => world.heard.length === 4, 10);
    assert.deepEqual(world.heard, ["bob:before", "ada:billed", "ada:reset", "bob:after"]);
  });

  test("events for any broker and events in a service's lane keep the order of their key", async () => {
    await using world = await startWorld(create);
    await world.leave("billing", ["ada:1"]);
    await world.leave("billing", ["ada:2"], { lane: "common" });
    await world.leave("accounts", ["ada:3"]);
    await world.giveToAnyBroker(1);
    await world.service("accounts");
    await world.until(() => world.heard.length === 3);
    assert.deepEqual(world.heard, ["ada:1", "ada:2", "ada:3"]);
  });

  test("an event for any broker does not pass an event of the common lane that waits for a key", async () => {
    await using world = await startWorld(create);
    await world.leave("billing", ["ada:1"]);
    await world.leave("accounts", ["bob:1", "ada:2", "bob:2", "bob:3"], { lane: "common" });
    await world.giveToAnyBroker(4);
    await world.service("accounts", { lane: "common" });
    await world.until(() => world.heard.length === 5);
    assert.deepEqual(world.heard.slice(2), ["ada:2", "bob:2", "bob:3"]);
  });

  for (const lane of ["service", "common"] as const) {
    test(`a process with a ${lane} lane publishes the events and timers of services that are gone`, async () => {
      await using world = await startWorld(create);
      await world.leave("denied", ["denied"]);
      const gone = await world.service("gone", { fails: down });
      await gone.write(["1", "2"]);
      await gone.write(["timer"], { delay: DAY });
      await gone.stop();
      const fails: Fails = (topic) =>
        topic === "denied" ? new MuonError("permission_denied", "no") : undefined;
      const shop = await world.service("shop", { lane, fails });
      await world.until(() => world.heard.length === 2);
      world.clock.block(DAY);
      await world.until(() => world.heard.length === 3);
      // The lane that this process may not publish holds up no other lane.
      await shop.write(["own"]);
      await world.soon(() => world.heard.length === 4);
      assert.deepEqual(world.heard, ["1", "2", "timer", "own"]);
    });
  }

  test("many timers of a lane that are due together are published without a pause", async () => {
    await using world = await startWorld(create);
    const billing = await world.service("billing");
    await billing.write(numbers(450), { delay: DAY });
    world.clock.block(DAY);
    await billing.write(["wakes the relay"]);
    await world.until(() => world.heard.length > 0, 5);
    await world.until(() => world.heard.length === 451, 0);
    assert.deepEqual(world.heard.filter((word) => /^\d/.test(word)), numbers(450));
  });

  test("a lane is left to its service while it moves", async () => {
    await using world = await startWorld(create);
    const billing = await world.service("billing");
    const accounts = await world.service("accounts");
    for (const word of numbers(5)) {
      await Promise.all([billing.write([word]), world.clock.advance(0)]);
      // With longer steps, a slow server makes the lane look stuck for a whole lease.
      await world.until(() => billing.heard.length > Number(word), 10);
    }
    assert.deepEqual([billing.heard, accounts.tried], [numbers(5), []]);
  });

  test("a service publishes what its lane has at its start, and leaves no lease", async () => {
    await using world = await startWorld(create);
    await world.leave("billing", ["1"]);
    const billing = await world.service("billing");
    await world.soon(() => world.heard.length === 1);
    await billing.stop();
    assert.deepEqual(await world.column("SELECT id FROM muon_outbox"), []);
  });

  test("an event that is left to its service holds back its key in all lanes", async () => {
    await using world = await startWorld(create);
    await world.leave("media", ["a:large", "a:1"]);
    const fails: Fails = (_, word) => word === "a:large" ? new RefusedMessage("too large") : undefined;
    const billing = await world.service("billing", { fails });
    const legacy = await world.service("legacy", { fails, lane: "common" });
    await billing.write(["a:2", "b:1"]);
    await legacy.write(["a:3", "c:1"]);
    await world.until(() => world.heard.length >= 2);
    assert.deepEqual(world.heard.splice(0), ["b:1", "c:1"]);
    await world.service("media");
    await world.until(() => world.heard.length === 4);
    assert.deepEqual(world.heard, ["a:large", "a:1", "a:2", "a:3"]);
  });

  test("an event that is left to its service while another lane reads its page holds back its key, too", async () => {
    await using world = await start(create);
    await world.leave("a", ["first", "second"], { key: "k" });
    const [first] = await world.column("SELECT min(position) FROM muon_outbox");
    const broker = "redis://a:6379";
    const { mesh } = await world.process("b");
    const { store: table } = mesh.use(world.events) as unknown as { store: SqlTable };
    const leave =
      `UPDATE muon_outbox SET refused = 'left to media for ${broker}: large' WHERE position = ${first}`;
    const read = async (statement: Statement) => {
      const rows = await table.read(statement);
      await world.query(leave);
      return rows;
    };
    const query = { broker, aliases: ["another"], lane: "", skip: new Set<string>(), limit: 100 };
    const page = await readOldestEntries({ sql: table.sql, read } as unknown as SqlTable, query);
    assert.equal(page.at(-1)?.waits, true);
  });

  test("after a move of the broker, a service's lane waits for the earlier events of its keys", async () => {
    await using world = await startWorld(create);
    const storedId = () => Promise.resolve("1");
    const before = await world.service("billing", { address: "old", storedId, fails: down });
    await before.write(["a:1", "a:2"]);
    await world.until(() => before.tried.length > 0, 1);
    await before.stop();
    const after = await world.service("billing", { storedId });
    await after.write(["a:3"]);
    await world.until(() => world.heard.length === 3);
    assert.deepEqual(world.heard, ["a:1", "a:2", "a:3"]);
  });

  sharedLimitTests(create);
  moveTests(create);
}

/** Adds the tests of the common lane, for an outbox in SQL or in a store. */
export function sharedLimitTests(create: CreateStorage): void {
  const refusesLarge: Fails = (_, word) =>
    word.startsWith("large") ? new RefusedMessage("too large") : undefined;

  async function leaveAs(
    world: Awaited<ReturnType<typeof start>>,
    service: string,
    words: readonly string[],
  ) {
    const writer = await world.process("a", down, { service });
    for (const word of words) await writer.write("a", word, { key: /key (\w+)/.exec(word)?.[1] });
    await writer.stop();
  }

  test("an event that another service's limits refuse is published by its own service, in its order", async () => {
    await using world = await start(create);
    await leaveAs(world, "media", ["large", "next"]);
    const strict = await world.process("a", refusesLarge, { service: "strict" });
    await world.until(() => strict.tried.length > 0, 1);
    const media = await world.process("a", undefined, { service: "media" });
    await world.until(() => media.heard.length === 2, 1);
    assert.deepEqual([media.heard, strict.heard, (await media.state()).refused], [["large", "next"], [], 0]);
  });

  test("such events wait aside for a service that is away, and hold up others only once", async () => {
    await using world = await start(create);
    await leaveAs(world, "media", ["large 1", "1", "large 2", "2"]);
    const strict = await world.process("a", refusesLarge, { service: "strict" });
    await world.until(() => world.logged(/cannot publish an event of another service/) > 0);
    // With large steps, the relay would forget that the service is away while it waits for a slow server.
    await world.until(async () => strict.heard.length === 2 && (await strict.state()).refused === 2, 1);
    const timesOf = (word: string) => strict.tried.filter((one) => one.word === word).map(({ time }) => time);
    assert.ok(timesOf("large 1").at(-1)! - timesOf("large 1")[0]! >= 3_000);
    assert.equal(timesOf("large 2").length, 1);
    assert.equal(world.logged(/cannot publish an event of another service.*"writer":"media"/), 2);

    const others = [
      await world.process("a", undefined, { service: "med" }),
      await world.process("b", undefined, { service: "media" }),
    ];
    await Promise.all([strict, ...others].map((process) => process.stop()));
    assert.deepEqual(others.flatMap(({ tried }) => tried), []);
    const media = await world.process("a", undefined, { service: "media" });
    await world.until(() => media.heard.length === 2);
    assert.deepEqual(media.heard, ["large 1", "large 2"]);
  });

  test("an event that is left to its service holds back the later events of its key, and no others", async () => {
    await using world = await start(create);
    await leaveAs(world, "media", ["large, key a", "1, key a", "2, key b", "large", "3"]);
    const heard: string[] = [];
    const record: Fails = (_, word) => void heard.push(word);
    const fails: Fails = (topic, word) => refusesLarge(topic, word) ?? record(topic, word);
    const strict = await world.process("a", fails, { service: "strict" });
    await world.until(() => heard.length >= 2);
    await strict.write("b", "4, key a", { key: "a" });
    await strict.write("b", "5");
    await world.until(() => heard.length >= 3);
    await strict.stop();
    const next = await world.process("a", fails, { service: "strict" });
    await next.write("b", "6");
    await world.until(() => heard.length >= 4);
    assert.deepEqual(heard.splice(0), ["2, key b", "3", "5", "6"]);

    const other = await world.process("b", undefined, { service: "strict" });
    await other.write("b", "for another broker", { key: "a" });
    await world.until(() => other.heard.length === 1);

    const media = await world.process("a", record, { service: "media" });
    await media.write("a", "7, key a", { key: "a" });
    await world.until(() => heard.length === 5);
    await media.stop();
    await next.write("b", "8, key a", { key: "a" });
    await world.until(() => heard.length === 6);
    assert.deepEqual(heard.filter((word) => word !== "large"), [
      "large, key a",
      ...["1", "4", "7", "8"].map((word) => `${word}, key a`),
    ]);
  });

  test("a running service takes back an event that was left to it", async () => {
    await using world = await start(create);
    let away = true;
    const media = await world.process("a", () => away ? down() : undefined, { service: "media" });
    await media.write("a", "large");
    await world.until(() => media.tried.length > 0);
    const strict = await world.process("a", refusesLarge, { service: "strict" });
    await world.until(() => world.logged(/cannot publish an event of another service/) > 0);
    await strict.stop();
    away = false;
    await world.until(() => media.heard.length === 1);
  });

  test("a service sets aside for good what its own limits refuse", async () => {
    await using world = await start(create);
    const media = await world.process("a", refusesLarge, { service: "media" });
    for (const word of ["large", "next"]) await media.write("a", word, { key: "a" });
    await world.until(async () => (await media.state()).refused === 1);
    await media.stop();
    const next = await world.process("a", undefined, { service: "media" });
    await next.stop();
    assert.deepEqual([media.tried.map(({ word }) => word), next.tried], [["large", "next"], []]);
  });
}
