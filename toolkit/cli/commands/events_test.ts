/** `muon events` and `muon doctor` with a broker that stores dead letters, and one that leaves them in each process. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, createService, SILENT } from "../../../mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { system } from "../../../preset.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { LetterNotRemoved } from "../../../runtime/broker/internal/stored_letters.ts";
import { EngineError } from "../../../runtime/base/system/server_errors.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon, startMuon } from "../../../tests/support/command.ts";

for (const broker of ["sqlite", "http"]) {
  test(`muon events shows the dead letters of other processes, and delivers them again, with ${broker}`, async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
    await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
    const code = {
      registry: "file",
      registryAddress: join(folder, "nodes"),
      broker,
      ...(broker === "sqlite" ? { brokerAddress: join(folder, "events.db") } : {}),
    };
    const muon = (line: string) => runMuon(`${line} --timeout 30s`, { code });
    let isDown = true;
    const delivered = Promise.withResolvers<unknown>();
    await using service = createService({ ...code, name: "mailer", logLevel: "error" })
      .subscribe("order.placed", (event) => {
        if (isDown) return { deadLetter: "the mail server is down" };
        delivered.resolve(event);
      }, { queue: "mail", durable: false });
    await service.start();
    await service.publish("order.placed", { id: "o1" });
    await until(() => service.deadLetters.size);

    const { topics: [{ perSecond, ...topic }], deadLetters: [letter] } = JSON.parse(
      await muon("events --json"),
    );
    assert.ok(perSecond > 0);
    assert.deepEqual(topic, {
      topic: "order.placed",
      publishedBy: ["mailer"],
      events: 1,
      handledBy: ["mailer"],
      deadLetters: 1,
    });
    assert.deepEqual([letter.queue, letter.reason], ["mail", "the mail server is down"]);
    assert.match(await muon("doctor"), /! order.placed has 1 dead letter\n +→ muon events/);
    isDown = false;
    assert.equal(await muon(`events --again ${letter.id}`), "Delivering 1 event again\n");
    assert.deepEqual(await delivered.promise, { id: "o1" });
    assert.deepEqual(JSON.parse(await muon("events --json")).deadLetters, []);
  });
}

test("advice quotes a topic for the shell", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = { registry: "memory", broker: "sqlite", brokerAddress: join(folder, "events.db") };
  const old = createService({ ...code, name: "mailer", log: SILENT })
    .subscribe("order>placed", () => {}, { queue: "old", durable: false });
  await old.start();
  await old.stop();
  await using shop = await connect(code);
  await shop.publish("order>placed", 1);
  assert.match(
    await runMuon("doctor --timeout 30s", { code }),
    /--delete_queue old --topic 'order>placed'$/m,
  );
});

test("muon events shows a queue without members, also after a move to another broker, and deletes it", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const real = await system();
  const code = {
    registry: "memory",
    system: { ...real, platform: { ...real.platform, stateDirectory: folder } },
  };
  const muon = (line: string) => runMuon(`${line} --timeout 30s`, { code });
  const old = createService({ ...code, broker: "sqlite", name: "mailer", logLevel: "error" })
    .subscribe("placed", () => {}, { queue: "old-mailer", durable: false });
  await old.start();
  await old.stop();
  await using shop = await connect({ ...code, broker: "sqlite" });
  for (const delay of [0, 0, 3_600_000]) await shop.publish("placed", 1, { delay });

  assert.match(
    await muon("events --broker sqlite"),
    /placed +old-mailer +0 +2 +\d+s\n\n.*FOR LATER.*\nplaced +1 +59m/,
  );
  assert.match(await muon("events --broker http"), /Left in .*events\.db.*\n.*\nplaced +old-mailer +0 +2 /);
  assert.match(await muon("doctor --broker http"), /events\.db still has 2 events for old-mailer/);
  const renamed = () =>
    createService({ ...code, broker: "sqlite", name: "post", logLevel: "error" })
      .subscribe("placed", () => {}, { queue: "old-mailer" });
  await assert.rejects(renamed().start(), /belongs to the service "mailer"/);
  assert.match(await muon("events --broker http --release old-mailer"), /stores no owner/);
  assert.match(await muon("events --broker sqlite --release other"), /keeps no queue other/);
  assert.match(await muon("events --broker sqlite --release old-mailer"), /Released .* from mailer/);
  assert.match(await muon("events --broker sqlite --release old-mailer"), /has no owner/);
  assert.match(await muon("events --broker sqlite --delete_queue old-mailer"), /with 2 events/);
  assert.doesNotMatch(await muon("events --broker http"), /old-mailer/);
});

test("muon events releases a queue in all topics of its owner, but not those of two owners", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = { registry: "memory", broker: `sqlite:${join(folder, "events.db")}` };
  const start = async (name, ...topics) => {
    await using service = createService({ ...code, name, logLevel: "error" });
    for (const topic of topics) service.subscribe(topic, () => {}, { queue: "mails" });
    await service.start();
  };
  const release = (flags = "") => runMuon(`events --timeout 30s --release mails${flags}`, { code });
  await start("mailer", "placed", "paid");
  await start("other", "seen");
  assert.match(await release(), /Several topics have a queue mails/);
  await assert.rejects(start("post", "placed"), /belongs to/);
  assert.match(await release(" --topic seen"), /mails of seen from other/);
  await assert.rejects(start("post", "paid"), /belongs to/);
  assert.match(await release(), /from mailer/);
  await start("post", "placed", "paid");
});

test("muon health and muon doctor ask the nodes although the broker cannot be opened", async () => {
  const create = () => Promise.reject(new Error("its server is down"));
  const code = { registry: "memory", plugins: [definePlugin({ kind: "broker", name: "down", create })] };
  await using service = createService({ registry: "memory", name: "mailer", logLevel: "error" })
    .subscribe("placed", () => {}, { everyNode: true });
  await service.start();
  assert.match(await runMuon("health --broker down --timeout 30s", { code }), /mailer .* ok/);
  assert.match(
    await runMuon("doctor --broker down --timeout 30s", { code }),
    /1 of 1 nodes answer[^]*the broker cannot be read: .*its server is down/,
  );
});

test("muon events --again says so if the broker has no dead letters to read", async () => {
  const create = ({ system }) => Object.create(createMemoryBroker({ system }), { deadLetters: {} });
  const code = { registry: "memory", plugins: [definePlugin({ kind: "broker", name: "bare", create })] };
  assert.match(
    await runMuon("events --again all --broker bare", { code }),
    /broker has no dead letters[^]*exit 1/,
  );
});

const DENIED = new EngineError("denied", "grant a right", { engine: "Kafka", servers: "kafka:9092" });

/** Runs a command on a durable broker that has these members. */
function runWithBroker(line: string, members: object): Promise<string> {
  const create = ({ system }) => {
    const broker = createMemoryBroker({ system });
    return Object.assign(broker, { can: { ...broker.can, durable: true } }, members);
  };
  const code = { registry: "memory", plugins: [definePlugin({ kind: "broker", name: "hosted", create })] };
  return runMuon(`${line} --broker hosted --timeout 30s`, { code });
}

test("muon events --again does not call an event skipped whose dead letter could not be removed", async () => {
  const deadLetters = Object.assign([{ topic: "t", queue: "q", message: { id: "e1" } }], {
    redrive: () => Promise.reject(new LetterNotRemoved("e1", DENIED)),
  });
  const output = await runWithBroker("events --again all", { deadLetters });
  assert.match(output, /"e1" was delivered again, but .*grant a right\n.*--discard e1[^]*exit 1/);
  assert.match(output, /Delivering 1 event again/);
  assert.doesNotMatch(output, /skip/i);
  assert.match(
    await runWithBroker("events --again all --json", { deadLetters }),
    /{"again":1,"notRemoved":1}/,
  );
});

test("muon events and muon doctor show the queues to an account that may not read dead letters", async () => {
  await using service = createService({
    registry: "memory",
    broker: "memory",
    name: "mailer",
    logLevel: "error",
  })
    .subscribe("placed", () => {}, { everyNode: true });
  await service.start();
  const deny = () => Promise.reject(DENIED);
  const members = {
    deadLetters: { [Symbol.asyncIterator]: () => ({ next: deny }) },
    queues: () => [{ topic: "placed", queue: "mail", members: 0, waiting: 3 }],
  };
  assert.match(
    await runWithBroker("events", members),
    /0\.0 +\?\n[^]*placed +mail +0 +3[^]*grant a right[^]*exit 1/,
  );
  assert.match(
    await runWithBroker("events --json", members),
    /"deadLetters":null}\],"deadLetters":null,"queues":\[{/,
  );
  assert.match(
    await runWithBroker("doctor", members),
    /✗ the dead letters cannot be read: .*grant a right\n.*operator[^]*3 events in the queue mail/,
  );
  assert.match(await runWithBroker("doctor", { queues: deny }), /broker cannot be read: .*\n.*operator/);
});

test("muon events takes topics with commas and a date, and wrong input is a wrong use", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = { registry: "memory", broker: "sqlite", brokerAddress: join(folder, "events.db") };
  await using mesh = await connect(code);
  for (const topic of ["a.b", "a.c"]) await mesh.publish(topic, 1);
  const muon = (line: string) => runMuon(`events ${line}`, { code });
  for (const since of ["1h", "2020-01-02", "2020-01-02T03:04:05.678Z"]) {
    assert.match(await muon(`a.b,a.c --since ${since}`), /a\.b 1\n.*a\.c 1\n$/);
  }
  assert.match(await muon("a.b --since 2999-01-01"), /No stored event/);
  for (
    const wrong of ["a.*", "a.b --after=", "a.b --after x", "a.b --since soon", "a.b --since 2020-13-45"]
  ) {
    assert.match(await muon(wrong), /exit 2/, wrong);
  }
});

for (const broker of ["sqlite", "http"]) {
  test(`a row's id, --queue and --topic choose dead letters, with ${broker}`, async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
    await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
    const code = {
      registry: "file",
      registryAddress: join(folder, "nodes"),
      broker,
      ...(broker === "sqlite" ? { brokerAddress: join(folder, "events.db") } : {}),
    };
    const muon = (line: string) => runMuon(`${line} --timeout 30s`, { code });
    const left = async (flags = "") =>
      JSON.parse(await muon(`events --json${flags}`)).deadLetters.map(({ topic, queue }) =>
        `${topic} ${queue}`
      ).sort();
    let isDown = true;
    await using service = createService({ ...code, name: "shop", log: SILENT });
    for (const topic of ["paid", "sent"]) {
      for (const queue of ["audit", "ledger", "mail"]) {
        service.subscribe(topic, () => isDown ? { deadLetter: "a bug" } : undefined, {
          queue,
          durable: false,
        });
      }
    }
    await service.start();
    for (const topic of ["paid", "sent"]) await service.publish(topic, 1, { id: "0-25" });
    await until(() => service.deadLetters.size === 6);
    isDown = false;

    assert.match(
      await muon("events --discard 0-25"),
      /several topics have the id 0-25: .*Nothing was deleted/,
    );
    assert.deepEqual(await left(" --queue mail"), ["paid mail", "sent mail"]);
    const list = await muon("events --queue mail --topic paid");
    assert.match(list, /--again all --topic paid --queue mail\n$/);
    const [, id] = /^(\w{16}) +paid +mail /m.exec(list);
    assert.equal(await muon(`events --discard ${id}`), "Deleted 1 dead letter\n");
    assert.equal(await muon("events --again all --queue audit"), "Delivering 2 events again\n");
    assert.deepEqual(await left(), ["paid ledger", "sent ledger", "sent mail"]);
    assert.equal(await muon("events --discard 0-25 --topic sent"), "Deleted 2 dead letters\n");
    assert.deepEqual(await left(), ["paid ledger"]);
  });
}

test("muon events pauses, lists, purges and resumes a queue, and muon doctor reports the pause", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = { registry: "file", registryAddress: folder };
  const muon = (line: string) => runMuon(`${line} --timeout 30s`, { code });
  const handled: unknown[] = [];
  await using service = createService({ ...code, name: "mailer", log: SILENT })
    .subscribe("order.placed", (event) => {
      if (handled.push(event) === 1) throw new Error("the mail server is down");
    }, { queue: "mail", retry: { backoff: 3_600_000, maxBackoff: 3_600_000 } });
  await service.start();
  const queue = service.queue("order.placed", "mail");
  await service.publish("order.placed", { password: "hunter2" }, { id: "o1" });
  await until(async () => (await queue.waiting()).events[0]?.state === "delayed");
  assert.match(await muon("events"), /order.placed +mail +1 +1 +–/);

  assert.match(await muon("events --pause mail"), /^Paused the queue mail of order.placed\n/);
  await service.publish("order.placed", 2, { id: "o2" });
  assert.match(await muon("events"), /mail \(paused\) +1 +2 /);
  assert.match(
    await muon("doctor"),
    /the queue mail of \S+ is paused, with 2 events\n +→ muon events --resume mail/,
  );
  assert.match(await service.metrics(), /^muon_queue_paused{topic="order.placed",queue="mail"} 1$/m);

  const firstPage = await muon("events --waiting mail --first 1");
  assert.match(firstPage, /o1 +delayed +1 +in \d+\w+ +the mail server/);
  assert.doesNotMatch(firstPage, /hunter2|o2/);
  const { waiting, next } = JSON.parse(await muon(`${/muon (events .*)/.exec(firstPage)![1]} --json`));
  assert.deepEqual([waiting.map(({ id }) => id), next], [["o2"], undefined]);

  for (
    const [line, error] of [
      ["--purge mail", /will delete 2 events of the queue mail of order.placed.*Nothing is changed/],
      ["--purge mail --json", /would delete 2 events[^]*--yes/],
      ["--pause post", /keeps no queue post/],
      ["--pause mail --topic other", /keeps no queue "mail" of "other"/],
      ["--waiting mail --after yesterday", /not a position/],
      ["--waiting mail --first 5000", /1 to 1000 events/],
      ["--pause mail --yes", /--yes goes with --purge/],
      ["--pause mail --purge mail", /not both/],
    ] as const
  ) assert.match(await muon(`events ${line}`), error);
  assert.match(
    await runMuon("events --pause mail --broker http", { code }),
    /http broker cannot pause a queue; these brokers can: sqlite, .*postgres/,
  );
  assert.match(await muon("events --purge mail --yes"), /^Deleted 2 events of the queue mail/);
  assert.match(await muon("events --resume mail"), /^Resumed/);
  await service.publish("order.placed", 3);
  await until(() => handled.length === 2);
  assert.equal(handled[1], 3);
});

/** Runs a command, calls `meanwhile` while its question is open, and then confirms. Returns the output. */
async function confirmAfter(line, code, meanwhile) {
  const answer = Promise.withResolvers();
  const muon = startMuon(`events ${line} --timeout 30s`, { code, stdin: answer.promise });
  await muon.printed(/Go on\?/).then(meanwhile).finally(() => answer.resolve("y\n"));
  assert.equal(await muon.exited, 0, muon.output);
  return muon.output;
}

test("a purge spares the events and dead letters that arrive during its question", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = { registry: "file", registryAddress: folder };
  await using service = createService({ ...code, name: "mailer", log: SILENT })
    .subscribe("mail.due", () => ({ deadLetter: "down" }), { queue: "mail" });
  await service.start();
  const queue = service.queue("mail.due", "mail");
  await service.publish("mail.due", 0, { id: "again" });
  await until(() => service.deadLetters.size === 1);
  await queue.pause();
  for (const n of [1, 2]) await service.publish("mail.due", n);
  const output = await confirmAfter("--purge mail", code, async () => {
    await service.publish("mail.due", 3, { id: "later" });
    await runMuon("events --again all", { code });
  });
  assert.match(output, /will delete 2 events[^]*Deleted 2 events/);
  assert.deepEqual((await queue.waiting()).events.map(({ id }) => id), ["again", "later"]);
});

for (const broker of ["sqlite", "http"]) {
  test(`--discard all asks, and spares the dead letters that arrive during its question, with ${broker}`, async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
    await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
    const code = { registry: "file", registryAddress: folder, broker };
    const muon = (line: string) => runMuon(`events ${line} --timeout 30s`, { code });
    await using service = createService({ ...code, name: "mailer", log: SILENT })
      .subscribe("mail.due", () => ({ deadLetter: "down" }), { queue: "mail", durable: false });
    await service.start();
    const fail = async (id: string) => {
      const { size } = service.deadLetters;
      await service.publish("mail.due", 0, { id });
      await until(() => service.deadLetters.size > size);
    };
    assert.equal(await muon("--discard all"), "Deleted 0 dead letters\n");
    for (const id of ["a", "b", "c"]) await fail(id);
    assert.match(
      await muon("--discard all --queue mail"),
      /3 dead letters of the queue mail.*Nothing is changed/,
    );
    assert.match(await muon("--discard all --json"), /would delete 3 dead letters[^]*--yes/);
    const output = await confirmAfter("--discard all", code, async () => {
      await muon("--discard a");
      await fail("later");
    });
    assert.match(output, /Deleted 2 dead letters/);
    assert.deepEqual((await Array.fromAsync(service.deadLetters)).map(({ message }) => message.id), [
      "later",
    ]);
    assert.equal(await muon("--discard all --yes"), "Deleted 1 dead letter\n");
  });
}

test("muon events runs one waiting event now, and deletes another", async () => {
  const folder = await mkdtemp(join(tmpdir(), "muon-events-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(folder, { recursive: true, force: true }) };
  const code = { registry: "file", registryAddress: folder };
  const muon = (line: string) => runMuon(`events ${line} --timeout 30s`, { code });
  const handled: unknown[] = [];
  await using service = createService({ ...code, name: "mailer", log: SILENT });
  for (const topic of ["mail.due", "sms.due"]) {
    service.subscribe(
      topic,
      (n, ctx) => ctx.eventAttempt === 1 ? { retry: 3_600_000 } : void handled.push(n),
      {
        queue: "mail",
      },
    );
  }
  await service.start();
  const queue = service.queue("mail.due", "mail");
  const states = async () => (await queue.waiting()).events.map(({ id, state }) => `${id} ${state}`).join();
  for (const id of ["a", "b", "c"]) await service.publish("mail.due", id, { id });
  await until(async () => await states() === "a delayed,b delayed,c delayed");

  assert.match(await muon("--delete a"), /No event a waits for later.*a queue only if you name it[^]*exit 1/);
  assert.match(
    await muon("--delete a --queue mail"),
    /Several topics[^]*--delete a --queue mail --topic mail.due/,
  );
  assert.match(await muon("--delete a --queue mail --topic sms.due"), /No event a waits[^]*exit 1/);
  assert.match(await muon("--now a --queue mail --broker http"), /cannot list a queue/);
  assert.match(
    await muon("--delete a --queue mail --topic mail.due"),
    /^Deleted the event a of the queue mail/,
  );
  assert.match(await muon("--now c --queue mail --topic mail.due"), /^The event c is next in the queue mail/);
  await until(async () => await states() === "b delayed");
  assert.deepEqual(handled, ["c"]);
});
