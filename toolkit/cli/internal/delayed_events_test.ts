import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, topic } from "../../../mod.ts";
import { event, kv } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/command.ts";
import command from "../commands/events.ts";
import { printDelayedEvents } from "./delayed_events.ts";

const HOUR = 3_600_000;

test("muon events finds events for later in the broker and in outboxes, and delivers one now", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-later-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = {
    registry: "file",
    registryAddress: join(folder, "nodes"),
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
  };
  const store = `sqlite:${join(folder, "kv.db")}`;
  const muon = (line, kv = "memory:") =>
    runMuon(`events ${line} --timeout 30s`, { code: { ...code, settings: { kv } } });
  const find = async (line, kv) =>
    JSON.parse(await muon(`--later --json ${line}`, kv)).later.map(({ topic, id, keptIn }) =>
      `${topic} ${id} ${keptIn}`
    );
  const ended = topic("ended", z.string());
  const got = [];
  await using service = createService({ ...code, settings: { kv: store }, name: "shop", logLevel: "error" })
    .subscribe(ended, (event) => void got.push(event), { queue: "shop" });
  await service.start();
  await service.publish("overdue", { password: "hunter2" }, { id: "7", delay: 1.5 * HOUR });
  const trials = service.use(kv("trials", z.number()));
  await trials.set("a", 1, { publish: event(ended, "ada", { id: "7", delay: 2 * HOUR }) });
  await trials.set("b", 1, { publish: event(ended, "bob", { id: "8", delay: 3 * HOUR }) });

  const text = await muon("--later");
  assert.match(text, /7 +overdue +1h.* broker .*\n7 +ended .* outbox kv +"ada"\n8 /);
  assert.doesNotMatch(text, /hunter2/);
  assert.deepEqual(await find("--id 7", store), ["overdue 7 broker", "ended 7 outbox kv"]);
  assert.deepEqual(await find("--topic ended --first 1"), ["ended 7 outbox kv"]);
  assert.match(await muon("--now 7"), /Several topics.*overdue, ended/s);
  assert.match(await muon("--now 9"), /No event 9 waits for later/);
  assert.match(await muon("--later --first 1001"), /from 1 to 1000/);
  assert.match(await muon("--id 7"), /--id goes with --later/);
  assert.equal(await muon("--now 7 --topic ended"), "Delivering 7 of ended now\n");
  await until(() => got.length > 0);
  assert.deepEqual(got, ["ada"]);

  assert.deepEqual(await find("--id 7"), ["overdue 7 broker"]);
  await service.cancelEvent(ended, "8");
  await service.publish(ended, "from the broker", { id: "8", delay: HOUR });
  assert.deepEqual(await find("--id 8"), ["ended 8 broker"]);
  await muon("--now 8");
  await until(() => got.length > 1);
  assert.deepEqual([got[1], await find("--id 8")], ["from the broker", []]);

  await trials.set("b", 1, { publish: event(ended, "bob", { id: "8", delay: 3 * HOUR }) });
  await service.stop();
  assert.equal(await muon("--now 8", store), "Delivering 8 of ended now\n");
  assert.deepEqual(await find("--topic ended", store), []);
});

test("muon events --delete deletes a timer in the broker, in the store and in a node's outbox", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-later-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = {
    registry: "file",
    registryAddress: join(folder, "nodes"),
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
  };
  const store = `sqlite:${join(folder, "kv.db")}`;
  const muon = (line, kv = "memory:") =>
    runMuon(`events ${line} --timeout 30s`, { code: { ...code, settings: { kv } } });
  const find = async (kv) =>
    JSON.parse(await muon("--later --json", kv)).later.map(({ topic, id }) => `${topic} ${id}`);
  const ended = topic("ended", z.string());
  await using service = createService({ ...code, settings: { kv: store }, name: "shop", logLevel: "error" });
  await service.start();
  const trials = service.use(kv("trials", z.number()));
  await service.publish("overdue", 1, { id: "7", delay: HOUR });
  for (const id of ["7", "8", "9"]) {
    await trials.set(id, 1, { publish: event(ended, "ada", { id, delay: Number(id) * HOUR }) });
  }

  assert.match(await muon("--delete 7"), /Several topics.*overdue, ended/s);
  assert.match(await muon("--delete 6"), /No event 6 waits for later/);
  assert.equal(await muon("--delete 7 --topic overdue"), "Deleted the event 7 of overdue\n");
  assert.deepEqual(await find(), ["ended 7", "ended 8", "ended 9"]);
  // Only the node has this store.
  assert.deepEqual(JSON.parse(await muon("--delete 7 --json")), { deleted: { id: "7", topic: "ended" } });
  assert.deepEqual(await find(), ["ended 8", "ended 9"]);

  // A process without the store sets a second timer with this topic and id. Neither may stay.
  await using other = await connect({ ...code, settings: { kv: "memory:" } });
  await other.publish(ended, "bob", { id: "8", delay: HOUR });
  await muon("--delete 8");
  assert.deepEqual(await find(), ["ended 9"]);

  await service.stop();
  assert.equal(await muon("--delete 9", store), "Deleted the event 9 of ended\n");
  assert.deepEqual(await find(store), []);
});

test("a guest cannot read events for later, and delivering one counts as a change", async () => {
  await assert.rejects(printDelayedEvents({ guest: {} }, undefined, {}), { status: "permission_denied" });
  assert.equal(command.changes({ now: "7" }), true);
});
