/** The stores `postgres` and `nats` of format 1 get format 2 when they are opened. */
// test: once
// test: programs
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import postgres from "postgres";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { mirror, openStore } from "../../support/engines.ts";
import { lastRelease } from "../../support/releases.ts";
import { ENGINES } from "./engines.ts";
import { readFixture } from "./fixture.ts";
import { optionsOf, outputOf, releaseIn } from "./release.ts";

const old = lastRelease();
const notesOf = ({ kv }) => Array.fromAsync(kv.list("notes/"), ({ key, value }) => `${key}=${text(value)}`);
const NOTES = ['notes/a/ü="stays"', 'notes/b="expires"'];
const asUser = (url, user) => url.replace(/\/\/(\w+@)?/, `//${user}:secret@`);

async function inFormat1(kind, ...options) {
  const engine = await ENGINES[kind](...options);
  await engine.restore((await readFixture("d510b07", `store_${kind}`)).records);
  return engine;
}

/** Opens the store in several processes at once, and returns the notes that each finds. */
function notesOfSeveral(url) {
  return Promise.all([1, 2, 3, 4].map(async () => {
    await using store = await openStore(url);
    return await notesOf(store);
  }));
}

async function migrate({ url }, ...flags) {
  const muon = await releaseIn(ROOT);
  return await outputOf(muon, await optionsOf(muon, {}), ["store", "migrate", url, ...flags]);
}

for (const kind of ["postgres", "nats"]) {
  test(`${kind}: muon store migrate says what it does, and its dry run changes nothing`, {
    skip: without(kind),
  }, async () => {
    await using engine = await inFormat1(kind);
    const before = await engine.dump();
    assert.match(await migrate(engine, "--dry_run"), /would be migrated from format 1 to 2/);
    assert.deepEqual(await engine.dump(), before);
    assert.match(await migrate(engine), /is migrated from format 1 to 2/);
    assert.match(await migrate(engine), /needs no migration/);
  });

  test(`${kind}: a process of ${old.commit} keeps writing while a current one migrates`, {
    skip: without(kind) || old.skip,
  }, async () => {
    await using engine = await inFormat1(kind);
    await using released = await old.openStore(engine.url);
    await released.kv.commit([{ key: "a/n", value: utf8("0") }]);
    const seen = await mirror(released.kv, "a/");
    const entries = await Array.fromAsync(released.kv.list("muon.config"));
    let added = 0;
    async function count({ kv }, isDone) {
      for (let n = 0; !isDone(n); n++) {
        const { revision, value } = await kv.get("a/n");
        const next = utf8(`${Number(text(value)) + 1}`);
        if (await kv.commit([{ key: "a/n", revision, value: next }, { key: "a/copy", value: next }])) added++;
      }
    }
    await using current = await openStore(engine.url);
    let isOver = false;
    await Promise.all([
      count(released, () => isOver),
      count(current, (n) => n === 20).finally(() => isOver = true),
    ]);
    await count(released, (n) => n === 1);
    assert.deepEqual(await current.kv.migrate({ dryRun: true }), { from: 2, to: 2 });
    for (const key of ["a/n", "a/copy"]) assert.equal(text((await current.kv.get(key)).value), `${added}`);
    assert.deepEqual(await Array.fromAsync(current.kv.list("muon.config")), entries);
    await current.kv.commit([{ key: "a/last", value: utf8("1") }]);
    await until(() => seen.has("a/last"), { despiteErrors: true });
  });
}

describe("postgres", { skip: without("postgres") }, () => {
  const formatOf = (engine) => psql(engine, "SELECT version FROM muon_kv_head");

  test("processes that start together migrate a large table, even if the row with the format is lost", async () => {
    await using engine = await inFormat1("postgres");
    await psql(
      engine,
      "INSERT INTO muon_kv SELECT 'rows/' || n, 4e15, NULL, '1' FROM generate_series(1, 20000) n",
      "TRUNCATE muon_kv_head",
    );
    assert.deepEqual(await notesOfSeveral(engine.url), [NOTES, NOTES, NOTES, NOTES]);
    assert.equal(await formatOf(engine), "2");
    await using store = await openStore(engine.url);
    assert.ok(await store.kv.commit([{ key: "notes/b", value: utf8("1"), keepTtl: true }]) > 4e15);
    await assert.rejects(psql(engine, "UPDATE muon_kv_head SET revision = 1"), /newer format/);
  });

  test("an index whose build has ended, but is not committed yet, is not dropped", async () => {
    await using engine = await inFormat1("postgres");
    await psql(
      engine,
      "ALTER TABLE muon_kv ADD COLUMN written bigint",
      "CREATE INDEX muon_kv_written ON muon_kv (written) WHERE written IS NOT NULL",
      "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'muon_kv_written'::regclass",
    );
    const indexId = () => psql(engine, "SELECT 'muon_kv_written'::regclass::oid");
    const before = await indexId();
    // The last step of a concurrent build holds no lock on the table, and reports no progress.
    const builder = postgres(engine.url, { max: 1 });
    await using _ = { [Symbol.asyncDispose]: () => builder.end() };
    let notes;
    await builder.begin(async (build) => {
      await build`UPDATE pg_index SET indisvalid = true WHERE indexrelid = 'muon_kv_written'::regclass`;
      notes = notesOfSeveral(engine.url);
      const lookers =
        "SELECT count(*) FROM pg_stat_activity WHERE query ~ 'pg_stat_progress|^DROP' AND pid <> pg_backend_pid()";
      await until(async () => Number(await psql(engine, lookers)) >= 4);
    });
    assert.deepEqual(await notes, [NOTES, NOTES, NOTES, NOTES]);
    assert.equal(await indexId(), before);
  });

  test("a role that is not the owner changes nothing, and works once the store is migrated", async () => {
    await using engine = await inFormat1("postgres");
    await psql(
      engine,
      "CREATE ROLE shop LOGIN; GRANT ALL ON muon_kv, muon_kv_head TO shop",
      "CREATE ROLE keeper; GRANT CREATE ON SCHEMA public TO keeper",
      "ALTER TABLE muon_kv OWNER TO keeper; ALTER TABLE muon_kv_head OWNER TO keeper",
      "ALTER FUNCTION muon_kv_commit OWNER TO keeper",
    );
    const before = await engine.dump();
    await using shop = await openStore(asUser(engine.url, "shop"));
    await assert.rejects(notesOf(shop), {
      status: "failed_precondition",
      detail: /muon store migrate as the owner/,
    });
    assert.deepEqual(await engine.dump(), before);

    await migrate(engine);
    assert.deepEqual(await notesOf(shop), NOTES);
    assert.ok(await shop.kv.commit([{ key: "notes/b", value: null }]));
    // Otherwise the owner could not update the function.
    assert.equal(
      await psql(engine, "SELECT proowner::regrole FROM pg_proc WHERE proname = 'muon_kv_write'"),
      "keeper",
    );
  });
});

describe("nats", { skip: without("nats") }, () => {
  const subject = "$KV.muon.muon=2Ejournal";
  /** A commit as the journal holds it: it creates a note, changes one, and deletes one. */
  const commit = '[{"key":"notes/new","version":0,"size":5},{"key":"notes/a/ü","version":14,"size":6},' +
    '{"key":"notes/b","version":18}]\n"new""next"';
  const pending = { subject, data: Buffer.from(commit).toString("latin1") };
  const AFTER_PENDING = ['notes/a/ü="next"', 'notes/new="new"'];
  const journalOf = async (engine) => (await engine.dump()).find((record) => record.subject === subject).data;

  test("processes that start together finish a pending commit, also one that is half copied", async () => {
    const copied = { subject: "$KV.muon.notes.new", data: '\0{"revision":57}\n"new"' };
    for (const records of [[pending], [pending, copied]]) {
      await using engine = await inFormat1("nats");
      await engine.restore(records);
      assert.deepEqual(await notesOfSeveral(engine.url), Array(4).fill(AFTER_PENDING));
      assert.match(await journalOf(engine), /has_format_2/);
      await using store = await openStore(engine.url);
      for (const key of ["notes/new", "notes/a/ü"]) assert.equal((await store.kv.get(key)).revision, 57);
    }
  });

  test("a write that comes first finishes the pending commit, too", async () => {
    await using engine = await inFormat1("nats");
    await engine.restore([pending]);
    await using store = await openStore(engine.url);
    await store.kv.commit([{ key: "notes/new", value: utf8("later") }]);
    assert.deepEqual(await notesOf(store), [AFTER_PENDING[0], "notes/new=later"]);
  });

  test("a journal that cannot be read is not replaced", async () => {
    await using engine = await inFormat1("nats");
    await engine.restore([{ subject, data: "something else\n" }]);
    const before = await engine.dump();
    await using store = await openStore(engine.url);
    await assert.rejects(notesOf(store));
    assert.deepEqual(await engine.dump(), before);
  });

  test("a bucket that takes no write keeps its pending commit, until its limit is raised", async () => {
    await using engine = await inFormat1("nats");
    await engine.restore([pending]);
    const admin = await connect({ servers: engine.url });
    await using _ = { [Symbol.asyncDispose]: () => admin.close() };
    const { streams } = await jetstreamManager(admin);
    await streams.update("KV_muon", { max_msgs: (await streams.info("KV_muon")).state.messages });
    await using store = await openStore(engine.url);
    await assert.rejects(notesOf(store), {
      status: "failed_precondition",
      detail: /format 1.*Raise the limits/,
    });
    assert.equal(await journalOf(engine), pending.data);
    await streams.update("KV_muon", { max_msgs: -1 });
    assert.deepEqual(await notesOf(store), AFTER_PENDING);
  });

  test("a user who may not write changes nothing, and reads once the store is migrated", async (t) => {
    const folder = await mkdtemp(join(tmpdir(), "muon-migration-"));
    t.after(() => rm(folder, { recursive: true }));
    const reader = { user: "reader", password: "secret", permissions: { publish: { deny: ["$KV.>"] } } };
    const config = {
      authorization: { users: [{ user: "root", password: "secret" }, reader] },
      no_auth_user: "root",
    };
    await writeFile(join(folder, "nats.conf"), JSON.stringify(config, null, 1));
    await using engine = await inFormat1("nats", { args: ["-c", join(folder, "nats.conf")] });
    const before = await engine.dump();
    await using store = await openStore(asUser(engine.url, "reader"));
    await assert.rejects(notesOf(store), { status: "failed_precondition", detail: /Run muon store migrate/ });
    assert.deepEqual(await engine.dump(), before);
    await migrate(engine);
    assert.deepEqual(await notesOf(store), NOTES);
  });
});
