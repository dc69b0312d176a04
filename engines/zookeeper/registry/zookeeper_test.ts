// test: slow, on node
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer } from "node:http";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import zookeeper from "node-zookeeper-client";
import { system } from "../../../mod.ts";
import { greeter, testRegistry } from "../../../testing/conformance/registry.ts";
import {
  checkNamespaces,
  harnessOf,
  idsOf,
  LONG,
  recordedLog,
  watchOf,
} from "../../../tests/support/registries.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { createZooKeeperRegistry } from "./zookeeper.ts";

const { clock } = await system();
const { skip, address } = await serverOrSkip("zookeeper");

let bases = 0;
const open = (address, options = {}) => createZooKeeperRegistry({ address, clock, ...options });
const newBase = () => `/base${bases++}`;

/** The client alone, as other programs use it. */
async function bareClient() {
  const client = zookeeper.createClient(address);
  client.connect();
  await once(client, "connected");
  const call = (method, ...args) => promisify(client[method]).apply(client, args);
  return {
    call,
    async write(path, value) {
      await call("mkdirp", path.slice(0, path.lastIndexOf("/")));
      await call("create", path, Buffer.from(typeof value === "string" ? value : JSON.stringify(value)));
    },
    [Symbol.dispose]: () => client.close(),
  };
}

testRegistry({
  name: "zookeeper",
  skip,
  lifetime: "process",
  async create() {
    const at = address + newBase();
    return harnessOf(await open(at), await open(at));
  },
});

describe("zookeeper registry", { skip }, () => {
  test("the bare client reads Go Micro's paths and JSON, and muon reads what it writes", async () => {
    const base = newBase();
    const { log, count } = recordedLog();
    using bare = await bareClient();
    await using registry = await open(address + base, { log });
    await registry.register(greeter("1", "a"), LONG);
    const path = `${base}/micro-registry/greeter`;
    assert.deepEqual(JSON.parse(await bare.call("getData", `${path}/a`)), greeter("1", "a"));
    await using watch = watchOf(registry, "greeter");
    await bare.write(`${path}/broken`, "{");
    await bare.write(`${path}/go`, { ...greeter("1", "go"), metadata: null });
    await watch.sees("a", "go");
    assert.deepEqual(await idsOf(registry), ["a", "go"]);
    assert.equal(count(/record is skipped.*broken/), 1);
    await registry.deregister(greeter("1", "go"));
    await watch.sees("a");
  });

  test("?curator= reads the instances of Curator and Spring Cloud", async () => {
    const base = newBase();
    using bare = await bareClient();
    const instance = (id, more) =>
      bare.write(`${base}/services/pay/${id}`, {
        name: "pay",
        id,
        address: "::1",
        port: 80,
        sslPort: null,
        ...more,
      });
    await instance("a", { payload: { metadata: { protocol: "grpc", zone: "z", instance_status: "UP" } } });
    await instance("b", { payload: null, sslPort: 443 });
    await instance("off", { enabled: false });
    await instance("out", { payload: { metadata: { instance_status: "OUT_OF_SERVICE" } } });
    await using registry = await open(`${address}${base}?curator=/services&protocol=connect`);
    assert.deepEqual((await registry.getService("pay"))[0].nodes, [
      { id: "a", address: "[::1]:80", metadata: { protocol: "grpc", zone: "z", instance_status: "UP" } },
      { id: "b", address: "[::1]:443", metadata: { muon: "connect", secure: "true" } },
    ]);
  });

  test("namespaces see only their own nodes", () => {
    const at = address + newBase();
    return checkNamespaces((namespace) => open(at, { namespace }));
  });

  test("a node that is started again takes its path over from the old session", async () => {
    const at = address + newBase();
    const old = await open(at);
    await old.register(greeter("1", "a"), LONG);
    await using again = await open(at);
    await again.register(greeter("1", "a"), LONG);
    await old[Symbol.asyncDispose]();
    assert.deepEqual(await idsOf(again), ["a"]);
  });

  test("with a login, others read a service and cannot change it", async () => {
    const at = address + newBase();
    await using owner = await open(`ann:s3cret@${at}`);
    await owner.register(greeter("1", "a"), LONG);
    for (const login of ["", "ann:wr0ng@"]) {
      await using other = await open(login + at);
      assert.deepEqual(await idsOf(other), ["a"]);
      for (
        const change of [
          () => other.register(greeter("1", "b"), LONG),
          () => other.deregister(greeter("1", "a")),
        ]
      ) {
        await assert.rejects(change, (error) => {
          assert.equal(error.status, "failed_precondition");
          assert.match(error.detail, /no right for \/base\d+\/micro-registry\/greeter\/[ab]: the login/);
          return !error.message.includes("wr0ng");
        });
      }
    }
    await using same = await open(`ann:s3cret@${at}`);
    await same.register(greeter("1", "b"), LONG);
  });

  test("TLS, SASL and a record of a megabyte are refused", async () => {
    for (const wrong of [`tls://${address}`, `${address}?sasl=true`]) {
      await assert.rejects(open(wrong), { name: "TypeError", message: /neither TLS nor SASL/ });
    }
    await using registry = await open(address + newBase());
    const large = { ...greeter("1", "a"), metadata: { text: "x".repeat(1_000_000) } };
    await assert.rejects(registry.register(large, LONG), RangeError);
  });

  test("a wrong address is an error that names the cause, and a server that responds is used", async () => {
    const [free] = await freePorts();
    await using nobody = await open(`ann:s3cret@127.0.0.1:${free}`);
    await assert.rejects(nobody.listServices(), {
      status: "unavailable",
      detail: /^ZooKeeper at 127.0.0.1:\d+: .*ECONNREFUSED/,
    });
    const web = createServer().listen(0, "127.0.0.1");
    await once(web, "listening");
    await using other = await open(`127.0.0.1:${web.address().port}`);
    await assert.rejects(other.listServices(), /Is it ZooKeeper/);
    web.close();
    await using second = await open(`127.0.0.1:${free},${address}${newBase()}`);
    await second.register(greeter("1", "a"), LONG);
  });

  test("a service that may not be read is an error, and hides no other", async () => {
    const base = newBase();
    using bare = await bareClient();
    await using registry = await open(address + base);
    await registry.register(greeter("1", "a"), LONG);
    const { ACL, Id, Permission } = zookeeper;
    await bare.call("create", `${base}/micro-registry/secret`, [
      new ACL(Permission.ALL, new Id("digest", "a:b")),
    ]);
    await assert.rejects(registry.getService("secret"), /no right for/);
    await bare.call("create", `${base}/micro-registry/greeter/secret`, [
      new ACL(Permission.ALL, new Id("digest", "a:b")),
    ]);
    assert.deepEqual(await registry.getService("greeter"), [greeter("1", "a")]);
    assert.deepEqual(await registry.listServices(), [{ name: "greeter", version: "1" }]);
  });
});
