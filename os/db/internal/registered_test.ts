/** `--db registry:NAME`. */
// test: slow, on deno
// test: programs
// test: very heavy
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, system } from "../../../mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { inMemory } from "../../../testing.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/run_muon.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { MemoryKv } from "../../store/drivers/memory.ts";
import { table } from "../../mod.ts";
import { RegisteredDbAddress } from "./registered_address.ts";

const machine = await system();
const sales = table("sales", z.object({ cents: z.number() }), { index: ["cents"] });

/** Each node is `address driver`. */
function recordOf(...nodes) {
  return {
    ...{ name: "go.micro.db.shop", version: "latest", metadata: {}, endpoints: [] },
    nodes: nodes.map((node, id) => {
      const [address, driver = "acme"] = node.split(" ");
      return { id: `${id}`, address, metadata: { driver } };
    }),
  };
}

/** A mesh whose engine `acme` has a store in memory for each address, and notes what is asked of it. */
async function setUp(settings = {}, more = {}) {
  const [asked, lines] = [[], []];
  const acme = definePlugin({
    kind: "db",
    name: "acme",
    namespaces: true,
    create({ address, namespace = "" }) {
      asked.push(`open ${address}${namespace && ` in ${namespace}`}`);
      const db = new MemoryKv(machine);
      db.index = (table, field) => Promise.resolve(void asked.push(`index ${table}.${field} at ${address}`));
      return db;
    },
  });
  const options = {
    ...inMemory({ isolated: true }),
    settings: { kv: "memory:", db: "registry:shop?driver=acme", db_hosts: "a,b:2,c", ...settings },
    plugins: [acme],
    log: lineLogger((line) => lines.push(line)),
    ...more,
  };
  const mesh = await connect(options);
  return {
    ...{ asked, options, registry: mesh.registry, sales: mesh.use(sales) },
    logs: (pattern) => until(() => pattern.test(lines.join("\n"))),
    register: (...nodes) => mesh.registry.register(recordOf(...nodes), { ttl: 600_000 }),
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

test("a database is unavailable until it is registered, and gets the login of the settings", async () => {
  await using shop = await setUp({ db_user: "app", db_password: "p@ss/word" }, { namespace: "blue" });
  await assert.rejects(shop.sales.count(), {
    status: "unavailable",
    message: /go.micro.db.shop is not in the/,
  });
  await shop.register("c:1", "a:1");
  await shop.sales.set("1", { cents: 5 });
  assert.equal(await shop.sales.count({ where: { cents: 5 } }), 1);
  assert.equal(shop.asked[0], "open app:p%40ss%2Fword@a:1,c:1/shop in blue");
});

test("operations, watches and indexes follow a database that moves", async () => {
  await using shop = await setUp();
  await shop.register("a:1");
  await shop.sales.set("1", { cents: 1 });
  assert.equal(await shop.sales.count(), 1);
  const changes = shop.sales.watch("1")[Symbol.asyncIterator]();
  assert.equal((await changes.next()).value.entries.length, 1);
  await shop.register("b:2");
  assert.deepEqual((await changes.next()).value, { type: "sync", entries: [] });
  await shop.sales.set("1", { cents: 2 });
  assert.equal((await changes.next()).value.entry.value.cents, 2);
  assert.equal(await shop.sales.count(), 1);
  assert.deepEqual(shop.asked.slice(-2), ["open b:2/shop", "index sales.cents at b:2/shop"]);
  await changes.return();
});

test("unique fields follow a database that moves", async () => {
  await using shop = await setUp();
  await shop.register("a:1");
  await using mesh = await connect(shop.options);
  const seats = mesh.use(table("seats", z.object({ number: z.number() }), { unique: ["number"] }));
  await seats.set("1", { number: 1 });
  await shop.register("b:2");
  await shop.logs(/has moved/);
  await seats.set("2", { number: 1 });
  await assert.rejects(seats.set("3", { number: 1 }), { status: "already_exists" });
  assert.deepEqual(await Array.fromAsync(seats.find({ offset: 1 })), []);
});

test("a process stays while its nodes are listed, or none is", async () => {
  await using shop = await setUp();
  await shop.register("a:1");
  await shop.sales.set("1", { cents: 1 });
  await shop.register("a:1", "b:2", "other:1");
  await shop.logs(/a node is not used.*other:1.*is not in db_hosts/);
  assert.ok(await shop.sales.get("1"));
  await shop.registry.deregister(recordOf("a:1", "b:2", "other:1"));
  await shop.logs(/no longer registered/);
  assert.ok(await shop.sales.get("1"));
});

test("after a move to a host that is not trusted, neither that nor the old one is used", async () => {
  await using shop = await setUp();
  await shop.register("a:1");
  await shop.sales.set("1", { cents: 1 });
  await shop.register("b:3");
  await shop.logs(/a node is not used/);
  await assert.rejects(shop.sales.get("1"), {
    status: "failed_precondition",
    message: /"b:3" is not in db_hosts/,
  });
  assert.deepEqual(shop.asked, ["open a:1/shop"]);
  await shop.register("b:2");
  await until(() => shop.sales.set("1", { cents: 2 }), { despiteErrors: true });
});

test("a service that trusts no host and no authority does not start", async () => {
  await using shop = await setUp({
    db: "registry://app:hunter2@shop?sslmode=verify-full",
    db_hosts: undefined,
  });
  await assert.rejects(
    createService({ ...shop.options, name: "shop", uses: [sales] }).start(),
    ({ message }) => /Anyone who can register.*db_hosts/.test(message) && !message.includes("hunter2"),
  );
});

test("a record chooses only a trusted host, and an engine with a server", () => {
  const urlOf = (address, hosts, ...nodes) => {
    const setting = (name, fallback) => name === "db_hosts" ? hosts : fallback;
    const read = new RegisteredDbAddress(address, {
      setting,
      builtIn: ["sqlite", "registry", "mysql", "postgres"],
    });
    const { nodes: usable } = read.nodesIn([recordOf(...nodes)]);
    return usable.length === 0 ? undefined : read.urlOf(usable);
  };
  const hosts = "db1:3306, *.db.test,10.0.3.*,[::1]";
  for (const node of ["DB1:3306", "a.db.test:1", "10.0.3.7:1", "[::1]:1"]) {
    assert.equal(
      urlOf("u:p@shop/main?max=2", hosts, `${node} mysql`),
      `mysql://u:p@${node.toLowerCase()}/main?max=2`,
    );
  }
  const others = [
    "db1:3307",
    "db1:330",
    "db1:33060",
    "db:3306",
    "db10:3306",
    "xdb1:3306",
    "db1",
    "xdb.test:1",
    "10.0.3.x.test:1",
    "10.0.30.1:1",
    "x:1,db1:3306",
    "x/.db.test:1",
  ];
  for (const node of [...others, "db1:3306?ssl-mode=disabled", "db1:3306@x:1"]) {
    assert.equal(urlOf("shop", hosts, `${node} mysql`), undefined, node);
  }
  for (const driver of ["sqlite", "registry", "./plugin.ts", "some-package", "constructor", ""]) {
    assert.equal(urlOf("shop", "*", `a:1 ${driver}`), undefined, driver);
  }
  const verified = "shop?sslmode=verify-ca&sslrootcert=ca.pem";
  assert.equal(urlOf(verified, "", "a:1 postgres", "b:1 mysql"), `postgres://a:1/${verified}`);
  assert.equal(urlOf("shop?ssl-ca=ca.pem", "", "a:1 postgres"), undefined);
  assert.throws(() => urlOf("shop?sslmode=verify-full&sslrootcert=system", ""), /Anyone who can register/);
  assert.throws(() => urlOf("shop", "*", "a:1 mysql", "b:1 postgres"), /different drivers: mysql, postgres/);
  assert.throws(() => urlOf("shop", "10.0.0.0/8"), /db_hosts must list hosts/);
  assert.throws(() => urlOf("", "*"), /must be registry:NAME/);
});

test("an operator registers a database in MariaDB, copies it to PostgreSQL, and moves it", {
  skip: without("mariadb", "postgres"),
}, async () => {
  await using first = await startServer("mariadb");
  await using second = await startServer("postgres");
  const folder = mkdtempSync(join(tmpdir(), "muon-registered-"));
  using _folder = { [Symbol.dispose]: () => rmSync(folder, { recursive: true }) };
  await psql(second, "CREATE ROLE root LOGIN", "CREATE DATABASE test OWNER root");
  const settings = { kv: "memory:", db: "registry://root@shop/test", db_hosts: "127.0.0.1" };
  const muon = async (...args) => {
    const flags = ["--registry=file", `--registry_address=${folder}/registry`];
    const { code, text } = await runMuon([...args, ...flags]);
    assert.equal(code, 0, text);
    return text;
  };
  const register = (node) =>
    muon("register", "service", JSON.stringify(recordOf(node)), "--register_ttl=24h");
  const store = (...args) => muon("store", ...args, "--setting", "db_hosts=127.0.0.1");
  await register(`${first.address} mariadb`);
  await using mesh = await connect({
    ...withStore(settings),
    registry: "file",
    registryAddress: `${folder}/registry`,
  });
  await mesh.use(sales).set("1", { cents: 5 });
  await store("backup", `${folder}/shop.jsonl`, settings.db);
  assert.match(readFileSync(`${folder}/shop.jsonl`, "utf8"), /sales\/1/);
  await mesh.use(sales).delete("1");
  await store("restore", `${folder}/shop.jsonl`, first.url, "--replace");
  assert.match(await store("migrate", first.url), /needs no migration/);
  await store("copy", settings.db, `postgres://root@${second.address}/test`);
  await register(`${second.address} postgres`);
  await first.kill();
  await until(async () => await mesh.use(sales).count({ where: { cents: 5 } }) === 1);
});
