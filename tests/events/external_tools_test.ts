/** What `muon events`, `muon doctor` and the start say about external topics, without a server. */
// test: once
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../mod.ts";
import { routesOf } from "../../runtime/broker/routes.ts";
import { system } from "../../preset.ts";
import { lineLogger } from "../../runtime/system/log.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { runMuon } from "../support/command.ts";

/** A registry and a broker in files. `lines` has the log of all services. */
async function setUp() {
  const folder = await mkdtemp(join(tmpdir(), "muon-external-"));
  const stack = new AsyncDisposableStack();
  stack.defer(() => rm(folder, { recursive: true, force: true }));
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const own = {
    registry: "file",
    registryAddress: join(folder, "registry"),
    broker: "sqlite",
    brokerAddress: join(folder, "events.db"),
  };
  return {
    own,
    lines,
    service: (options) => stack.use(createService({ ...own, name: "shop", log, ...options })),
    muon: (line, options) => runMuon(line, { code: { ...own, logLevel: "error", ...options } }),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

/** Returns the URL of a broker that does not run. */
async function absentBroker() {
  return `jetstream://ada:s3cret@127.0.0.1:${(await freePorts(1))[0]}`;
}

const fail = () => ({ deadLetter: "a bug" });

test("the commands show the broker that responds, and name the broker that does not", async () => {
  await using world = await setUp();
  const shop = world.service().subscribe("mail", fail, { queue: "mailer" }).subscribe("orders", () => {});
  await shop.start();
  await shop.publish("mail", 1);
  await until(() => shop.deadLetters.total === 1);
  const options = { externalTopics: { orders: await absentBroker() } };
  const [list, doctor] = await Promise.all(
    ["events", "doctor"].map((command) => world.muon(`${command} --timeout 3s`, options)),
  );
  assert.match(list, /^mail +mailer +1 +0 [^]* mail +mailer +a bug/m);
  assert.match(list, /^orders .* \?$/m);
  assert.equal(list.match(/Cannot read from the broker jetstream:\/\/127\.0\.0\.1:\d+: /g).length, 1);
  assert.match(list, /exit 1\n$/);
  assert.match(doctor, /the broker jetstream:\S+ cannot be read[^]*mail has 1 dead letter/);
  const discarded = await world.muon("events --discard all", options);
  assert.match(discarded, /^Cannot read from the broker jetstream:[^]*Deleted 1 dead letter\nexit 1\n$/);
  await shop.stop();
  assert.match(await world.muon("events --delete_queue mailer --topic mail", options), /^Deleted the queue/);
  assert.doesNotMatch(list + doctor + discarded, /s3cret/);
});

test("the start, the list and the doctor name the events that a topic has left on the own broker", async () => {
  await using world = await setUp();
  const before = world.service();
  for (const name of ["bell", "empty", "mail"]) before.subscribe(name, () => {}, { queue: "q" });
  await before.start();
  await before.stop();
  await using mesh = await connect({ ...world.own, log: SILENT });
  for (const name of ["bell", "bell", "mail"]) await mesh.publish(name, 1);
  for (const name of ["bell", "mail"]) await mesh.publish(name, 1, { delay: 3_600_000 });
  // The plain broker of NATS has no queues, so nothing connects to it.
  const options = { externalTopics: { bell: "nats://company.invalid", empty: "nats://company.invalid" } };
  await world.service(options).start();
  const warnings = () => world.lines.filter((line) => line.includes("wait on muon's own broker"));
  await until(() => warnings().length > 0);
  assert.deepEqual(warnings().map((line) => /topic=.*/.exec(line)[0]), [
    "topic=bell queue=q events=2 broker=sqlite",
    "topic=bell eventsForLater=1 broker=sqlite",
  ]);
  const { queues } = JSON.parse(await world.muon("events --json", options));
  assert.deepEqual(queues.map(({ topic, waiting }) => [topic, waiting]), [["bell", 2], ["mail", 1]]);
  assert.match(
    await world.muon("events", options),
    /OLDEST\nmail .*\n\nLeft on muon's own broker.*\n.*\nbell +q +0 +2 /,
  );
  const doctor = await world.muon("doctor", options);
  assert.match(doctor, /bell has 2 events in the queue q of muon's own broker/);
  assert.match(doctor, /bell is external, and has 1 event for later/);
  assert.doesNotMatch(doctor, /--topic bell|mail is external/);
});

test("the search for such events creates no file of the own broker", async () => {
  await using world = await setUp();
  await using mesh = await connect({ ...world.own, externalTopics: { bell: "nats://company.invalid" } });
  await routesOf(mesh.broker).warnOfLeftEvents({ log: SILENT, files: (await system()).platform.files });
  assert.equal(existsSync(world.own.brokerAddress), false);
});
