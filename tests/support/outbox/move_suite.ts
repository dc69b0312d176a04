/** What an outbox does with its events when their broker gets another address. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { type CreateStorage, DAY, down, type Fails, start } from "./world.ts";

type World = Awaited<ReturnType<typeof start>>;

const withId = (id: string | undefined) => ({ storedId: () => Promise.resolve(id) });

/** Leaves an event and the timers "1" to "3" behind. The timers are due in a day. */
async function leave(world: World, address: string, options: Parameters<World["process"]>[2]): Promise<void> {
  const writer = await world.process(address, down, options);
  for (const id of "123") await writer.write("a", `timer ${id}`, { id, delay: DAY });
  await writer.write("a", "due", { key: "k" });
  await world.until(() => writer.tried.length > 0, 1);
  await writer.stop();
}

/** Lets some seconds pass, in which a process shows that its relay runs. */
async function idle(world: World, process: Awaited<ReturnType<World["process"]>>): Promise<void> {
  for (const word of ["own 1", "own 2"]) {
    world.clock.block(6_000);
    await process.write("a", word);
    // Take small steps, because after five seconds a process at another address publishes the event instead.
    await world.until(() => process.heard.includes(word), 10);
  }
}

/** Adds the tests, for an outbox in SQL or in a store. */
export function moveTests(create: CreateStorage): void {
  test("events and timers follow their broker to a new address, where timers can be moved and canceled", async () => {
    await using world = await start(create);
    await leave(world, "old", withId("1"));
    world.clock.block(6_000);
    const moved = await world.process("new", undefined, withId("1"));
    assert.equal(await moved.cancel("a", "1"), true);
    await moved.write("a", "timer 2 again", { id: "2", delay: 2 * DAY });
    await moved.write("a", "new", { key: "k" });
    await world.until(() => moved.heard.length >= 2);
    for (const count of [3, 4]) {
      assert.equal(moved.heard.length, count - 1);
      world.clock.block(DAY);
      await world.until(() => moved.heard.length >= count);
    }
    assert.deepEqual(moved.heard, ["due", "new", "timer 3", "timer 2 again"]);
    assert.equal(world.logged(/another address of this broker.*redis:\/\/old/), 1);
  });

  test("a timer can be canceled and moved at an address that had no events at the last look", async () => {
    await using world = await start(create);
    const [one, other] = [
      await world.process("one", undefined, withId("1")),
      await world.process("other", undefined, withId("1")),
    ];
    const heard = () => [...one.heard, ...other.heard].filter((word) => !word.startsWith("own")).sort();
    for (const process of [one, other]) await idle(world, process);
    for (const id of "123") await one.write("a", `first ${id}`, { id, delay: DAY });
    assert.equal(await other.cancel("a", "1"), true);
    assert.equal(await one.cancel("a", "1"), false);
    await other.write("a", "last 2", { id: "2", delay: 2 * DAY });
    await other.write("a", "second 3", { id: "3", delay: DAY });
    await one.write("a", "last 3", { id: "3", delay: 2 * DAY });
    await one.write("a", "end", { delay: 3 * DAY });
    for (let day = 1; day <= 3; day++) {
      await world.clock.advance(1_000);
      world.clock.block(DAY);
    }
    await world.until(() => heard().includes("end") && heard().length >= 3);
    assert.deepEqual(heard(), ["end", "last 2", "last 3"]);
  });

  test("the events of a key keep their order if the move takes only a moment", async () => {
    await using world = await start(create);
    await leave(world, "old", withId("1"));
    const moved = await world.process("new", undefined, withId("1"));
    await moved.write("a", "new", { key: "k" });
    await world.until(() => moved.heard.length === 2);
    assert.deepEqual(moved.heard, ["due", "new"]);
  });

  test("the id also covers events that were written without it, and outlasts the clean-up", async () => {
    await using world = await start(create);
    await leave(world, "old", {});
    const upgraded = await world.process("old", down, withId("1"));
    await world.until(() => upgraded.tried.length > 0);
    world.clock.block(40 * DAY);
    upgraded.tried.length = 0;
    await world.until(() => upgraded.tried.length > 1);
    await upgraded.stop();
    const moved = await world.process("new", undefined, withId("1"));
    await world.until(() => moved.heard.length === 4);
  });

  test("events stay with their address for another broker, and for one that tells no id", async () => {
    await using world = await start(create);
    await leave(world, "old", withId("1"));
    const denied = () => Promise.reject(new MuonError("failed_precondition", "no right"));
    for (const [at, options] of [withId("2"), withId(undefined), { storedId: denied }, {}].entries()) {
      const other = await world.process(`other${at}`, undefined, options);
      await idle(world, other);
      await other.stop();
      assert.deepEqual(other.heard, ["own 1", "own 2"]);
    }
    const replaced = await world.process("old", undefined, withId("3"));
    await world.until(() => replaced.heard.length === 1);
    await replaced.stop();
    // The address now belongs to the broker that was seen there last.
    world.clock.block(DAY);
    const first = await world.process("new", undefined, withId("1"));
    await idle(world, first);
    assert.deepEqual(first.heard, ["own 1", "own 2"]);
  });

  test("a copy of a broker leaves events and timers to the processes that have their address", async () => {
    await using world = await start(create);
    const original = await world.process("old", undefined, withId("1"));
    await original.write("a", "timer", { delay: DAY });
    await original.write("a", "first");
    await world.until(() => original.heard.length === 1);
    await original.stop();
    await world.leave("old", ["due"]);
    const copy = await world.process("copy", undefined, withId("1"));
    await copy.write("a", "own");
    await world.until(() => copy.heard.length > 0, 1);
    await copy.stop();
    assert.deepEqual(copy.heard, ["own"]);
    world.clock.block(DAY);
    const withoutId = await world.process("old");
    await world.until(() => withoutId.heard.length === 2);
  });

  test("if the broker is away at its new address, no event passes those of the old one", async () => {
    await using world = await start(create);
    await leave(world, "old", withId("1"));
    world.clock.block(6_000);
    let asked = 0;
    const storedId = () => ++asked < 4 ? Promise.reject(down()) : Promise.resolve("1");
    const moved = await world.process("new", undefined, { storedId });
    await moved.write("a", "new", { key: "k" });
    await world.until(() => moved.heard.length === 2);
    assert.deepEqual(moved.heard, ["due", "new"]);
  });

  test("a broker that does not tell its id at the start delays no event for long, and is asked again", async () => {
    await using world = await start(create);
    const response = Promise.withResolvers<string>();
    const askedAt: number[] = [];
    const storedId = () => (askedAt.push(world.clock.now()), response.promise);
    const before = await world.process("old", undefined, { storedId });
    await before.write("a", "timer", { delay: DAY });
    await before.write("a", "due");
    await world.until(() => before.heard.length === 1);
    response.resolve("1");
    await idle(world, before);
    await before.stop();
    // Do not count the regular update once a minute, because the clock runs on while a real database is busy.
    const isRegular = (time: number, index: number) => index >= 2 && time - askedAt[index - 1]! >= 60_000;
    assert.equal(askedAt.filter((time, index) => !isRegular(time, index)).length, 2);
    world.clock.block(DAY + 6_000);
    const moved = await world.process("new", undefined, withId("1"));
    await world.until(() => moved.heard.length === 1);
  });

  test("a service takes back what was left to it under the old address", async () => {
    await using world = await start(create);
    const media = await world.process("old", down, { ...withId("1"), service: "media" });
    await media.write("a", "large");
    await world.until(() => media.tried.length > 0, 1);
    await media.stop();
    const refuses: Fails = () => new RefusedMessage("too large");
    const strict = await world.process("old", refuses, { service: "strict" });
    await world.until(async () => (await strict.state()).refused === 1);
    await strict.stop();
    const moved = await world.process("new", undefined, { ...withId("1"), service: "media" });
    await world.until(() => moved.heard.length === 1);
  });
}
