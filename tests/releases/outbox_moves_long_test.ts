/** A real broker restarts and gets another host name, while its outbox has timers of earlier releases and of this one. */
// test: once
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { cp, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { Redis } from "ioredis";
import postgres from "postgres";
import { connect, SILENT } from "../../mod.ts";
import { processOf } from "../../runtime/mesh/process.ts";
import { inMemory } from "../../testing.ts";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { without } from "../../tools/programs.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { startServer } from "../../tools/servers/server.ts";
import { releasesSince } from "./stored/fixture.ts";
import { inSqlite } from "../support/outbox/storages.ts";
import { release } from "../support/releases.ts";

const releases = releasesSince("793fbd99").map(release);
const [old] = releases;
const folder = await mkdtemp(join(tmpdir(), "muon-moves-"));
after(() => rm(folder, { recursive: true, force: true }));

/** Starts a service that writes events, and with `heard`, also gets them. */
async function nodeOf(root, { database, heard, ...options }) {
  const load = (path) => import(pathToFileURL(join(root, path)).href);
  const muon = { ...await load("mod.ts"), ...await load("os/mod.ts"), ...await load("testing.ts") };
  const problems = [];
  const log = { ...muon.SILENT, error: (message) => problems.push(message), with: () => log };
  const events = muon.outbox({ name: "sql", open: () => database.sql, close() {} });
  const service = muon.createService({ ...muon.inMemory(), ...options, name: "shop", log, uses: [events] })
    .subscribe("due", (word) => void heard.push(word), { queue: "shop" });
  await service.start();
  return {
    problems,
    write: (word, how) => database.transact((open) => service.use(events).publish(open, "due", word, how)),
    [Symbol.asyncDispose]: () => service.stop(),
  };
}

async function storedIdAt(broker, brokerAddress, options = {}) {
  await using mesh = await connect({ ...inMemory(), broker, brokerAddress, log: SILENT, ...options });
  return await mesh.use({ name: "id", open: (context) => processOf(context).broker.storedId() });
}

/** @param move Moves the broker, and returns its new address. */
async function followsTheBroker({ broker, address, move, database = inSqlite() }) {
  const roots = [...releases.map(({ folder }) => folder), ROOT];
  const heard = [];
  const id = await (async () => {
    await using stack = new AsyncDisposableStack();
    const nodes = await Array.fromAsync(
      roots,
      async (root) => stack.use(await nodeOf(root, { database, heard, broker, brokerAddress: address })),
    );
    for (const [at, node] of nodes.entries()) {
      await node.write(roots[at], { delay: 3_600_000 });
      await node.write("now");
    }
    await until(() => heard.length === nodes.length);
    assert.deepEqual(nodes.flatMap(({ problems }) => problems), []);
    return await storedIdAt(broker, address);
  })();
  const brokerAddress = await move();
  assert.equal(await storedIdAt(broker, brokerAddress), id);
  // The hour has passed.
  await database.query(`UPDATE muon_outbox SET refused = substr(refused, 1, length(refused) - 24) ||
    '2020-01-01T00:00:00.000Z' WHERE refused LIKE 'waits for % until %'`);
  await using _moved = await nodeOf(ROOT, { database, heard, broker, brokerAddress });
  await until(() => roots.every((root) => heard.includes(root)));
}

const SLOW = { timeout: realLimit(300_000) };

test("the timers follow a copy of the file of the broker sqlite", { skip: old.skip, ...SLOW }, async () => {
  await followsTheBroker({
    broker: "sqlite",
    address: join(folder, "old/events.db"),
    move: () =>
      cp(join(folder, "old"), join(folder, "new"), { recursive: true }).then(() =>
        join(folder, "new/events.db")
      ),
  });
  assert.notEqual(
    await storedIdAt("sqlite", join(folder, "other.db")),
    await storedIdAt("sqlite", join(folder, "new/events.db")),
  );
});

for (const [broker, name] of [["redis", "redis"], ["jetstream", "nats"], ["kafka", "kafka"]]) {
  test(
    `the timers follow ${broker} to another host name`,
    { skip: old.skip || without(name), ...SLOW },
    async () => {
      await using server = await startServer(name, { args: name === "redis" ? ["--appendonly", "yes"] : [] });
      const move = () => server.restart().then(() => server.url.replace("127.0.0.1", "localhost"));
      await followsTheBroker({ broker, address: server.url, move });
    },
  );
}

test("the timers follow postgres, for a role that may only change the outbox's rows", {
  skip: old.skip || without("postgres"),
  ...SLOW,
}, async () => {
  await using server = await startServer("postgres");
  await using stack = new AsyncDisposableStack();
  const inDatabase = (url) => {
    const sql = stack.adopt(postgres(url, { onnotice() {} }), (sql) => sql.end());
    return { sql, transact: (work) => sql.begin(work), query: (statement) => sql.unsafe(statement) };
  };
  const owner = inDatabase(server.url);
  await (await nodeOf(old.folder, { database: owner }))[Symbol.asyncDispose]();
  await owner.query(`CREATE ROLE shop LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
    GRANT SELECT, INSERT, UPDATE, DELETE ON muon_outbox, muon_handled TO shop`);
  await followsTheBroker({
    broker: "postgres",
    address: server.url,
    move: () => server.url.replace("127.0.0.1", "localhost"),
    database: inDatabase(Object.assign(new URL(server.url), { username: "shop" }).href),
  });
});

test("a user of Redis who may not add the id has none, until another user adds it", {
  skip: without("redis"),
}, async () => {
  await using server = await startServer("redis");
  const admin = new Redis(server.url);
  const secret = randomUUID();
  await admin.acl("SETUSER", "shop", "on", `>${secret}`, "~*", "&*", "+@all", "-set").finally(() =>
    admin.disconnect()
  );
  const restricted = Object.assign(new URL(server.url), { username: "shop", password: secret }).href;
  assert.equal(await storedIdAt("redis", restricted), undefined);
  assert.equal(await storedIdAt("redis", server.url), await storedIdAt("redis", restricted));
  assert.notEqual(
    await storedIdAt("redis", server.url, { namespace: "staging" }),
    await storedIdAt("redis", server.url),
  );
});

test(
  "a user of NATS who may not read the stream of dead letters has no id",
  { skip: without("nats") },
  async () => {
    const config = join(folder, "nats.conf");
    const permissions = `{ publish: { deny: ["$JS.API.STREAM.INFO.muon_dead_letters"] } }`;
    await writeFile(
      config,
      `authorization { users: [{ user: shop, password: secret, permissions: ${permissions} }] }`,
    );
    await using server = await startServer("nats", { args: ["-c", config] });
    assert.equal(await storedIdAt("jetstream", server.url.replace("://", "://shop:secret@")), undefined);
  },
);
