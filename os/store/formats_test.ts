import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, jsonLogger, type Service, topic } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { UserKey } from "../../runtime/base/system/user_key.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import { createMemoryBroker } from "../../runtime/broker/memory/memory.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { auth, config, configStore, event, kv, lock, router } from "../mod.ts";
import { KvMemory, MemoryKv } from "./drivers/memory.ts";
import { stores } from "../kv/stores.ts";

const NEWER = /later version of muon, in format 2/;
const notes = kv("notes", z.string());
const said = topic("said", z.string());
const settings = config("shop", z.object({ rate: z.number().default(0) }));
const CALLED = { service: "shop", endpoint: "Shop.Buy" };

/** A service on a store in memory that passes for Redis. `raw` is the same store without the checks. */
async function start() {
  const clock = new VirtualClock({ start: Date.now() });
  const system = createVirtualSystem({ clock });
  const memory = new KvMemory(system);
  const raw = new MemoryKv(system, memory);
  const [reads, heard, lines]: [string[], unknown[], string[]] = [[], [], []];
  const create = () =>
    Object.assign(new MemoryKv(system, memory), {
      name: "redis",
      can: { ...raw.can, durable: true },
      get: (key: string) => (reads.push(key), raw.get(key)),
    });
  const broker = createMemoryBroker({ system });
  const service = createService({
    ...inMemory(),
    name: "shop",
    system,
    broker,
    log: jsonLogger((line) => lines.push(line)),
    plugins: [definePlugin({ kind: "kv", name: "kept", create })],
    settings: { kv: "kept://user:secret@host" },
  }).subscribe(said, (word) => void heard.push(word), { everyNode: true });
  await service.start();
  const put = (key: string, value: string | null) =>
    raw.commit([{ key, value: value === null ? null : utf8(value) }]);
  return {
    service,
    clock,
    broker,
    raw,
    put,
    reads,
    heard,
    lines,
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

const USES: Record<string, (service: Service) => Promise<unknown>> = {
  "muon.auth/keys/": (service) => service.use(auth).issue({ id: "ada" }),
  "muon.auth/secrets/": (service) => service.use(auth).issue({ id: "ada" }),
  "muon.auth/logouts/": (service) => service.use(auth).issue({ id: "ada" }),
  "muon.auth/revoked/": (service) => service.use(auth).revoke("token"),
  "muon.auth/rules/": (service) => service.use(auth).deleteRule("staff"),
  "muon.config/": (service) => service.use(settings).get(),
  "muon.config.log/": (service) => service.use(configStore).update("shop", { rate: 1 }, { author: "test" }),
  "muon.jobs/": (service) => service.use(stores).of("").use((kv) => kv.get("muon.jobs/sweep")),
  "muon.load/": (service) => service.use(router).stats("shop"),
  "muon.locks/": (service) => service.use(lock("nightly")).try(),
  "muon.outbox/": (service) => service.use(notes).set("a", "b", { publish: event(said, "hi") }),
  "muon.router/": (service) => service.use(router).search(),
};

for (const [prefix, use] of Object.entries(USES)) {
  test(`a newer ${prefix} is refused, and the rest of the store works`, async () => {
    await using world = await start();
    await world.put(`${prefix}!format`, "2");
    await assert.rejects(
      use(world.service),
      ({ message }: Error) => NEWER.test(message) && !/:secret/.test(message),
    );
    assert.deepEqual(await Array.fromAsync(world.raw.list(""), ({ key }) => key), [`${prefix}!format`]);
    await world.service.use(notes).set("a", "b");
  });
}

for (
  const [prefix, within] of [["muon.auth/revoked/", 0], ["muon.auth/keys/", 0], ["muon.kv/", 5_000]] as const
) {
  test(`a running process accepts no token while ${prefix} is newer, not even a cached one`, async () => {
    await using world = await start();
    const tokens = world.service.use(auth);
    const token = await tokens.issue({ id: "ada" });
    await tokens.verify(token);
    await world.put(`${prefix}!format`, "2");
    for (const ms of [within, 10_000]) {
      await world.clock.advance(ms);
      await assert.rejects(tokens.verify(token), { status: "unavailable" });
    }
    assert.match(world.lines.join(), NEWER);
    await world.put(`${prefix}!format`, null);
    await world.clock.advance(6_000);
    assert.equal((await tokens.verify(token)).id, "ada");
  });
}

test("in a running process, rules that became newer grant nothing, and settings keep their values", async () => {
  await using world = await start();
  const rules = world.service.use(auth);
  await rules.setRule({ ...CALLED, id: "all", scope: "", access: "granted", priority: 0 });
  await world.service.use(configStore).update("shop", { rate: 1 }, { author: "test" });
  assert.equal((await rules.decide(undefined, CALLED))?.access, "granted");
  await world.service.use(settings).get();
  for (const prefix of ["muon.auth/rules/", "muon.config/"]) await world.put(`${prefix}!format`, "2");
  await world.clock.advance(5_000);
  await assert.rejects(async () => await rules.decide(undefined, CALLED), { status: "unavailable" });
  assert.deepEqual(await world.service.use(settings).get(), { rate: 1 });
});

test("markers are in no list and no watch, and cannot be written", async () => {
  await using world = await start();
  await world.put("muon.kv/!format", "1");
  const store = await world.service.use(stores).of("").open();
  const changes = store.watch("")[Symbol.asyncIterator]();
  assert.deepEqual((await changes.next()).value, { type: "sync", entries: [] });
  await world.put("muon.router/!format", "2");
  await world.put("muon.kv/!format", null);
  await world.put("notes/!format", "2");
  assert.equal((await changes.next()).value.entry.key, "notes/!format");
  await changes.return!();
  assert.deepEqual(await Array.fromAsync(store.list(""), ({ key }) => key), ["notes/!format"]);
  await assert.rejects(store.commit([{ key: "muon.kv/!format", value: utf8("2") }]), /is reserved/);
});

test("a marker is read once, not with each operation", async () => {
  await using world = await start();
  for (const key of "abc") {
    await Promise.all([world.service.use(notes).get(key), world.service.use(lock(key)).holder()]);
  }
  assert.deepEqual(
    world.reads.filter((key) => key.endsWith("!format")).sort(),
    ["muon.kv/!format", "muon.locks/!format", "muon.outbox/!format"],
  );
});

test("a damaged entry of the outbox is set aside, and a newer event waits there", async () => {
  await using world = await start();
  await world.put("muon.outbox/damaged", "{");
  await world.service.use(notes).set("a", "b", { publish: event(said, "hi") });
  const newer = JSON.stringify({
    id: "newer",
    topic: "said",
    header: { "Muon-Event-Format": "2" },
    body: btoa('"x"'),
  });
  await world.put("muon.outbox/newer", newer);
  await world.clock.advance(3_000);
  assert.deepEqual(world.heard, ["hi"]);
  assert.equal(text((await world.raw.get("muon.outbox.refused/damaged"))!.value), "{");
  assert.equal(text((await world.raw.get("muon.outbox/newer"))!.value), newer);
  assert.match(world.lines.join(), NEWER);
});

test("a newer event reaches no handler, and is kept whole as a dead letter", async () => {
  await using world = await start();
  const message = { id: "1", header: { "Muon-Event-Format": "2" }, body: utf8('"hi"') };
  await world.broker.publish("said", message);
  await world.clock.advance(1);
  const [letter] = await Array.fromAsync(world.service.deadLetters);
  assert.match(letter!.reason, NEWER);
  assert.deepEqual([letter!.message, world.heard], [message, []]);
});

test("a newer key file is refused, without the advice to remove it", async () => {
  const system = createVirtualSystem({ clock: new VirtualClock() });
  const { files, stateDirectory } = system.platform;
  await files.makeDirectory(`${stateDirectory}/muon`);
  await files.writeAtomic(`${stateDirectory}/muon/key`, utf8("muon_format_2\n"), { mode: 0o600 });
  await assert.rejects(new UserKey(system).proofFor("node"), NEWER);
});
