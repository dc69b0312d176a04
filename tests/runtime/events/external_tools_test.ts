/** What `muon events`, `muon doctor` and the start say about external topics, without a server. */
// test: once
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../../mod.ts";
import { ExternalBroker } from "../../../runtime/events/external/external_broker.ts";
import { system } from "../../../preset.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { assertGolden, runMuon } from "../../support/command.ts";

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

const fail = () => ({ deadLetter: "a bug" });

test("the commands show the broker that responds, and name the broker that fails", async () => {
  await using world = await setUp();
  const shop = world.service().subscribe("mail", fail, { queue: "mailer" }).subscribe("orders", () => {}, {
    everyNode: true,
  });
  await shop.start();
  await shop.publish("mail", 1);
  await until(() => shop.deadLetters.total === 1);
  // Without an exchange, this broker fails before it connects.
  const options = { externalTopics: { orders: "amqp://ada:s3cret@company.invalid" } };
  const [list, doctor] = await Promise.all(
    ["events", "doctor"].map((command) => world.muon(`${command} --timeout 60s`, options)),
  );
  assert.match(list, /^mail +mailer +1 +0 [^]* mail +mailer +a bug/m);
  assert.match(list, /^orders .* \?$/m);
  assert.equal(list.match(/Cannot read from the broker rabbitmq:\/\/company.invalid: /g).length, 1);
  assert.match(list, /exit 1\n$/);
  assert.match(doctor, /the broker rabbitmq:\S+ cannot be read[^]*mail has 1 dead letter/);
  const discarded = await world.muon("events --discard all --yes", options);
  assertGolden("real/external_outage", `$ muon events --discard all --yes\n${discarded}`);
  await shop.stop();
  assert.match(await world.muon("events --delete_queue mailer --topic mail", options), /^Deleted the queue/);
  assert.doesNotMatch(list + doctor + discarded, /s3cret/);
});

test("during an outage, no command says that a letter does not exist, or waits twice for a broker", async () => {
  await using world = await setUp();
  const shop = world.service().subscribe("mail", fail, { queue: "mailer" });
  await shop.start();
  await shop.publish("mail", 1, { id: "m1" });
  await until(() => shop.deadLetters.total === 1);
  const options = { externalTopics: { orders: "amqp://company.invalid" } };
  const { connect } = ExternalBroker.prototype;
  let tries = 0;
  using cleanUp = new DisposableStack();
  cleanUp.defer(() => ExternalBroker.prototype.connect = connect);
  ExternalBroker.prototype.connect = function () {
    tries++;
    return connect.call(this);
  };
  let transcript = "";
  for (const line of ["events --again abc", "events --discard abc", "events --discard m1"]) {
    transcript += `$ muon ${line}\n${await world.muon(line, options)}\n`;
  }
  assert.equal(tries, 3);
  assert.doesNotMatch(transcript, /There is no dead letter/);
  assertGolden("real/letter_in_outage", transcript.trimEnd() + "\n");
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
  const { queues, scheduled, stranded } = JSON.parse(await world.muon("events --json", options));
  const counts = (all) => all.map(({ topic, waiting, count }) => `${topic} ${waiting ?? count}`).sort();
  assert.deepEqual([queues, scheduled].map(counts), [["mail 1"], ["bell 1", "mail 1"]]);
  assert.deepEqual([stranded.queues, stranded.scheduled].map(counts), [["bell 2"], ["bell 1"]]);
  for (const time of [stranded.queues[0].oldest, stranded.scheduled[0].next]) {
    assert.match(time, /^\d{4}-.*Z$/);
  }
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
  await mesh.broker.externalRoutes.warnOfLeftEvents({ log: SILENT, files: (await system()).platform.files });
  assert.equal(existsSync(world.own.brokerAddress), false);
});

/** Starts our service and another team's. Each has two dead letters of an external topic, and one of an own topic. */
async function twoTeams(world, namespace, ours = {}) {
  // In a sandbox, the own broker also carries the external topics.
  const options = {
    sandbox: inMemory().sandbox,
    namespace,
    externalTopics: { "order.*": "kafka://company.invalid" },
  };
  const teams = [["ours", "order.paid", ours], ["theirs", "order.sent", {
    registryAddress: `${world.own.registryAddress}2`,
  }]]
    .map(([queue, everywhere, more]) =>
      world.service({ ...options, ...more }).subscribe("order.paid", fail, { queue }).subscribe(
        "mail",
        fail,
        { queue },
      )
        .subscribe(everywhere, fail, { everyNode: true })
    );
  // A queue of this name on another broker is not that queue.
  teams[0].subscribe("reminder", () => {}, { queue: "theirs" });
  for (const team of teams) await team.start();
  for (const name of ["order.paid", "order.sent", "mail"]) await teams[0].publish(name, 1);
  const letters = async () =>
    (await Array.fromAsync(teams[0].deadLetters, ({ topic, queue = "" }) => `${topic} ${queue}`)).sort();
  await until(async () => (await letters()).length === 6);
  return { teams, letters, muon: (line) => world.muon(`events ${line} --timeout 60s`, options) };
}

test("without a namespace, all leaves out the external letters of a queue that no running service has", async () => {
  await using world = await setUp();
  const { letters, muon } = await twoTeams(world);
  const again = await muon("--again all --topic order.paid");
  await until(async () => (await letters()).length === 6);
  const discarded = await muon("--discard all --yes");
  assertGolden(
    "real/other_teams_letters",
    `$ muon events --again all --topic order.paid\n${again}\n$ muon events --discard all --yes\n${discarded}`,
  );
  assert.deepEqual(await letters(), ["order.paid theirs", "order.sent "]);
  for (const queue of ["theirs", "''"]) {
    assert.equal(await muon(`--discard all --queue ${queue} --yes`), "Deleted 1 dead letter\n");
  }
});

test("the id of a letter chooses it in any queue, and a service that has stopped has no queue", async () => {
  await using world = await setUp();
  const { teams, letters, muon } = await twoTeams(world);
  const { letterId } =
    JSON.parse(/^\{"topics".*/m.exec(await muon("--json --queue theirs --topic order.paid"))[0])
      .deadLetters[0];
  assert.equal(await muon(`--discard ${letterId}`), "Deleted 1 dead letter\n");
  assert.equal((await letters()).length, 5);
  await teams[0].stop();
  assert.match(
    await muon("--discard all --topic order.paid --yes"),
    /the queue ours,[^]*Deleted 0 dead letters\nexit 1/,
  );
});

test("a node that does not respond is named, and its queue is left out", async () => {
  await using world = await setUp();
  const { muon } = await twoTeams(world, undefined, { transport: "memory" });
  assert.match(
    await muon("--discard all --topic order.paid --yes"),
    /^Cannot read from shop-[^]*the queue ours,[^]*Deleted 0 dead letters\nexit 1/,
  );
});

test("in a namespace, all has the letters of every queue", async () => {
  await using world = await setUp();
  const { muon } = await twoTeams(world, "shop");
  assert.equal(await muon("--discard all --yes"), "Deleted 6 dead letters\n");
});
