/** The markers of formats need no right that an account did not need for its data. */
// test: once
// test: programs
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import postgres from "postgres";
import { z } from "zod";
import { connect, type MeshOptions, SILENT, topic } from "../../../mod.ts";
import { auth, kv, outbox } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { ENGINES } from "./engines.ts";

const notes = kv("notes", z.string());
const open = (options: MeshOptions) => connect({ ...inMemory(), log: SILENT, ...options });
const asUser = (url: string, user: string) => url.replace(/\/\/(\w+@)?/, `//${user}:secret@`);

/** Returns a token. */
async function fill(url: string) {
  await using mesh = await open({ settings: { kv: url } });
  await mesh.use(notes).set("a", "b");
  return await mesh.use(auth).issue({ id: "ada" });
}

async function onlyReads(url: string) {
  await using mesh = await open({ settings: { kv: url } });
  assert.equal(await mesh.use(notes).get("a"), "b");
  await assert.rejects(mesh.use(notes).set("a", "c"), /perm/i);
}

test("Redis: a reader of one bucket, and a publisher without GET", { skip: without("redis") }, async () => {
  await using redis = await ENGINES.redis();
  await fill(redis.url);
  await redis.restore([
    "ACL SETUSER reader on >secret ~{muon.kv}:notes/* +@read +@connection +info".split(" "),
    "ACL SETUSER publisher on >secret ~muon:* &* +@all -get".split(" "),
  ]);
  await onlyReads(asUser(redis.url, "reader"));
  await using mesh = await open({ broker: asUser(redis.url, "publisher") });
  await mesh.publish("said", "hi");
  assert.equal((await Array.fromAsync(mesh.read("said"))).length, 1);
});

test(
  "etcd: a reader of some prefixes, who still notices their markers",
  { skip: without("etcd") },
  async () => {
    await using etcd = await startServer("etcd", {
      args: ["--bcrypt-cost=4", "--heartbeat-interval=10", "--election-timeout=50"],
    });
    const url = `etcd://${etcd.address}`;
    const token = await fill(url);
    const ask = async (method: string, body: object) => {
      const response = await fetch(`${etcd.url}/v3/${method}`, {
        method: "POST",
        body: JSON.stringify(body),
      });
      assert.ok(response.ok, await response.text());
    };
    await ask("kv/put", { key: btoa("muon/muon.auth/rules/!format"), value: btoa("2") });
    for (const name of ["root", "reader"]) {
      await ask("auth/user/add", { name, password: "secret" });
      await ask("auth/role/add", { name });
      await ask("auth/user/grant", { user: name, role: name });
    }
    for (const prefix of ["notes", "muon.auth/keys", "muon.auth/revoked", "muon.auth/rules"]) {
      const perm = { permType: "READ", key: btoa(`muon/${prefix}/`), range_end: btoa(`muon/${prefix}0`) };
      await ask("auth/role/grant", { name: "reader", perm });
    }
    await ask("auth/enable", {});
    await onlyReads(asUser(url, "reader"));
    await using mesh = await open({ settings: { kv: asUser(url, "reader") } });
    assert.equal((await mesh.use(auth).verify(token)).id, "ada");
    await assert.rejects(mesh.use(auth).deleteRule("staff"), /in format 2/);
  },
);

test(
  "PostgreSQL: a role that reads the store, and adds to the outbox",
  { skip: without("postgres") },
  async () => {
    await using server = await ENGINES.postgres();
    const publish = async (url: string) => {
      const sql = postgres(url, { onnotice() {} });
      await using mesh = await open({});
      const events = mesh.use(outbox({ name: "sql", open: () => sql, close: () => sql.end() }));
      await sql.begin((transaction) => events.publish(transaction, topic("said", z.string()), "hi"));
    };
    await fill(server.url);
    await publish(server.url);
    await server.restore([
      "CREATE ROLE reader LOGIN; GRANT SELECT ON muon_kv, muon_kv_head TO reader; GRANT INSERT ON muon_outbox TO reader;",
      "GRANT UPDATE ON muon_handled TO reader; GRANT USAGE ON SCHEMA muon TO reader;",
      "COMMENT ON TABLE muon_outbox IS 'Not a marker';",
    ]);
    await onlyReads(asUser(server.url, "reader"));
    await publish(asUser(server.url, "reader"));
  },
);

test("NATS: a user who may neither write keys nor list streams", { skip: without("nats") }, async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "muon-restricted-"));
  t.after(() => rm(folder, { recursive: true }));
  const permissions = { publish: { deny: ["$KV.>", "$JS.API.STREAM.NAMES"] } };
  const users = [{ user: "root", password: "secret" }, { user: "reader", password: "secret", permissions }];
  await writeFile(join(folder, "nats.conf"), JSON.stringify({ authorization: { users } }, null, 1));
  await using nats = await startServer("nats", { args: ["-c", join(folder, "nats.conf")] });
  await fill(asUser(nats.url, "root"));
  await onlyReads(asUser(nats.url, "reader"));
  await using mesh = await open({ broker: asUser(`jetstream://${nats.address}`, "reader") });
  assert.deepEqual(await Array.fromAsync(mesh.deadLetters), []);
});
