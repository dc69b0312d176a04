/** Clients that only resemble `node:sqlite`. `tests/os/orms/other_clients_test.ts` has real ones. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { connect, createService, jsonLogger, MuonError, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { outbox } from "../../mod.ts";
import { ClientTrial } from "./client_trial.ts";

const isTrial = (sql) => sql.startsWith("SELECT ? AS topic");

/** A client of SQLite whose statements run through `all(run, values, sql)`. */
class Lookalike {
  database = new DatabaseSync(":memory:");
  trials = [];

  constructor(all = (run, values) => run(values)) {
    this.all = all;
  }

  get isTransaction() {
    return this.database.isTransaction;
  }

  exec(sql) {
    this.database.exec(sql);
  }

  prepare(sql) {
    const run = (values) => this.database.prepare(sql).all(...values);
    return {
      all: (...values) => {
        if (isTrial(sql)) this.trials.push({ inTransaction: this.isTransaction });
        return this.all(run, values, sql);
      },
    };
  }
}

const withBody = (convert) => (run, values) =>
  run(values).map((row) => row.body instanceof Uint8Array ? { ...row, body: convert(row.body) } : row);

function shopOn(client) {
  const events = outbox({ name: "sql", open: () => client });
  const heard = [];
  const service = createService({
    ...inMemory({ isolated: true }),
    log: SILENT,
    name: "shop",
    uses: [events],
  })
    .subscribe("placed", (word) => void heard.push(word), { everyNode: true });
  async function assertDelivers() {
    client.exec("BEGIN");
    service.use(events).publish(client, "placed", "ü 😀");
    client.exec("COMMIT");
    assert.equal(await until(() => heard[0]), "ü 😀");
  }
  return { service, assertDelivers, [Symbol.asyncDispose]: () => service[Symbol.asyncDispose]() };
}

const CONVERTED = {
  "an ArrayBuffer": (bytes) => bytes.slice().buffer,
  "an array of numbers": (bytes) => [...bytes],
  "a DataView": (bytes) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length),
};
for (const [form, convert] of Object.entries(CONVERTED)) {
  test(`a client that returns bytes as ${form} delivers whole events, after one trial`, async () => {
    const client = new Lookalike(withBody(convert));
    await using shop = shopOn(client);
    await shop.service.start();
    await shop.assertDelivers();
    assert.deepEqual(client.trials, [{ inTransaction: false }]);
  });
}

const REFUSED = {
  "returns bytes as a text": [withBody((bytes) => new TextDecoder().decode(bytes)), "return bytes unchanged"],
  "drops trailing zeros": [withBody((bytes) => bytes.subarray(0, -1)), "return bytes unchanged"],
  "pads bytes": [withBody((bytes) => [...bytes, 0]), "return bytes unchanged"],
  "changes a byte": [withBody((bytes) => bytes.map((byte) => byte & 127)), "return bytes unchanged"],
  "binds only its first argument": [(run, [first]) => run([first]), "return bytes unchanged"],
  "knows only Latin-1": [
    (run, [text, bytes]) => run([text.replace(/[^ -ÿ]/gu, "?"), bytes]),
    "return a text unchanged",
  ],
  "returns arrays": [(run, values) => run(values).map(Object.values), "rows of another shape"],
  "is asynchronous": [(run, values) => Promise.resolve(run(values)), "rows of another shape"],
  "fails asynchronously": [() => Promise.reject(new Error("too many arguments")), "rows of another shape"],
};
for (const [fault, [all, problem]] of Object.entries(REFUSED)) {
  test(`a client that ${fault} fails the start by name, before anything is written`, async () => {
    const client = new Lookalike(all);
    await using shop = shopOn(client);
    await assert.rejects(shop.service.start(), new RegExp(`the client Lookalike, because it .*${problem}`));
    assert.deepEqual(client.database.prepare("SELECT name FROM sqlite_master").all(), []);
    assert.equal(client.trials.length, 1);
  });
}

test("a client that lacks a method is named, too", async () => {
  await using shop = shopOn(Object.assign(new Lookalike(), { prepare: () => ({}) }));
  await assert.rejects(shop.service.start(), /the client Lookalike, because it fails with ".*not a function/);
});

test("a refused client takes no event, also if the outbox is not listed", async () => {
  const client = new Lookalike(withBody(String));
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  const events = mesh.use(outbox({ name: "sql", open: () => client }));
  client.exec("BEGIN");
  assert.throws(() => events.publish(client, "placed", "x"), /cannot use the client Lookalike/);
  client.exec("ROLLBACK");
});

test("the tables exist as soon as the outbox is open", async () => {
  const client = new Lookalike();
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  mesh.use(outbox({ name: "sql", open: () => client }));
  assert.deepEqual(client.database.prepare("SELECT * FROM muon_outbox").all(), []);
});

test("the trial waits for the end of the program's transaction", async () => {
  const client = new Lookalike();
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  client.exec("BEGIN");
  mesh.use(outbox({ name: "sql", open: () => client })).publish(client, "placed", "x");
  assert.deepEqual(client.trials, []);
  client.exec("COMMIT");
  assert.deepEqual(await until(() => client.trials[0]), { inTransaction: false });
});

test("a lock only postpones the trial", async () => {
  let isLocked = true;
  const client = new Lookalike((run, values, sql) => {
    if (!isTrial(sql) || !isLocked) return withBody(String)(run, values);
    isLocked = false;
    throw new Error("database is locked");
  });
  await using shop = shopOn(client);
  await assert.rejects(shop.service.start(), /return bytes unchanged/);
});

test("a client whose trial always fails with an error is accepted", async () => {
  const client = new Lookalike((run, values, sql) => {
    if (isTrial(sql)) throw new Error("not authorized");
    return run(values);
  });
  await using shop = shopOn(client);
  await shop.service.start();
  await shop.assertDelivers();
  assert.equal(client.trials.length, 2);
});

const OUTAGES = {
  "a refused connection": Object.assign(new TypeError("fetch failed"), { code: "ECONNREFUSED" }),
  "a missing right": new Error("permission denied"),
  "a table of a later format": new MuonError("failed_precondition", "the table has the format 9"),
  "a timeout": new MuonError("deadline_exceeded", "no response"),
};
for (const [name, error] of Object.entries(OUTAGES)) {
  test(`${name} refuses no client, and the trial runs when the database is back`, async () => {
    const trial = new ClientTrial();
    const calls = [];
    const fail = (call) => () => (calls.push(call), Promise.reject(error));
    const running = trial.repairAndTry({ selectTestValues: fail("echo"), repair: fail("repair") });
    await assert.rejects(running, (thrown) => thrown === error);
    assert.deepEqual(calls, ["repair"]);
    trial.throwIfRefused();
    await assert.rejects(
      trial.repairAndTry({ selectTestValues: () => Promise.resolve([{}]), repair: () => Promise.resolve() }),
      /cannot use this client/,
    );
  });
}

test("after the trial, an error of the repair is passed on unchanged, and the trial is not repeated", async () => {
  const repair = () => Promise.resolve();
  const noEmoji = () => Promise.reject(new Error("no emoji"));
  for (const echoes of [[(topic, body) => [{ topic, body }]], [() => []], [noEmoji, noEmoji]]) {
    const trial = new ClientTrial();
    for (const echo of echoes) await trial.repairAndTry({ selectTestValues: echo, repair });
    await trial.repairAndTry({ selectTestValues: () => [{}], repair });
    const error = new TypeError("The database connection is not open");
    await assert.rejects(
      trial.repairAndTry({ repair: () => Promise.reject(error) }),
      (thrown) => thrown === error,
    );
  }
});

test("a trial that a server interrupts is repeated with the next repair", async () => {
  const [trial, repair] = [new ClientTrial(), () => Promise.resolve()];
  await trial.repairAndTry({ selectTestValues: () => Promise.reject(new Error("connection lost")), repair });
  await assert.rejects(
    trial.repairAndTry({ selectTestValues: () => [{}], repair }),
    /cannot use this client/,
  );
});

function postgresOf() {
  function unsafe() {
    return Promise.resolve([[{ transformed: true }]]);
  }
  return new class Sql {
    unsafe = unsafe;
    begin() {}
  }();
}

test("a client of PostgreSQL that transforms its rows is named", async () => {
  await using shop = shopOn(postgresOf());
  await assert.rejects(shop.service.start(), /the client Sql, because it .*rows of another shape/);
});

test("an outbox with run has no trial", async () => {
  const lines = [];
  await using mesh = await connect({
    ...inMemory({ isolated: true }),
    log: jsonLogger((line) => void lines.push(line)),
  });
  mesh.use(outbox({ name: "sql", open: () => postgresOf() }, { run: (on, sql) => on.unsafe(sql) }));
  assert.doesNotMatch(await until(() => lines.find((line) => /events wait/.test(line))), /cannot use/);
});

test("the requests of an edge isolate share one trial", async () => {
  const client = new Lookalike();
  const events = outbox({ name: "sql", open: () => client });
  const isolate = { memory: new Map(), waitUntil() {} };
  const onEdge = { ...events, open: (context) => events.open({ ...context, isolate }) };
  for (const _request of [1, 2]) {
    await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
    mesh.use(onEdge);
  }
  assert.equal(client.trials.length, 1);
});
