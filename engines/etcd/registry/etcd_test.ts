// test: slow, on node
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect } from "node:net";
import { describe, test } from "node:test";
import { createServer } from "node:tls";
import { system as machine } from "../../../mod.ts";
import { type RegistryHarness, testRegistry } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { EtcdClient } from "../client/etcd.ts";
import type { RegistryEvent } from "../../../runtime/registry/registry.ts";
import { createEtcdRegistry } from "./etcd.ts";

const { clock, platform } = await machine();
const { skip, address, port } = await serverOrSkip("etcd");

const client = new EtcdClient({ address, fetch, clock });
const open = (options = {}) => createEtcdRegistry({ address, fetch, clock, ...options });

async function clear(): Promise<void> {
  const { pairs } = await client.read([{ prefix: "/micro/registry/" }], { keysOnly: true });
  for (const pair of pairs) await client.remove(pair);
}

const greeter = (node: string, address = "127.0.0.1:1") => ({
  name: "greeter",
  version: "1.0.0",
  metadata: {},
  endpoints: [],
  nodes: [{ id: node, address, metadata: {} }],
});

testRegistry({
  name: "etcd",
  skip,
  ttl: 2_000,
  async create(): Promise<RegistryHarness> {
    await clear();
    const [here, there] = [open(), open()];
    return {
      here,
      there,
      advance: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
      async [Symbol.asyncDispose]() {
        await here[Symbol.asyncDispose]();
        await there[Symbol.asyncDispose]();
      },
    };
  },
});

describe("etcd registry", { skip }, () => {
  test("records have Go Micro's keys and its JSON", async () => {
    await clear();
    await using registry = open();
    await registry.register(greeter("greeter-1"), { ttl: 60_000 });
    await registry.register({ ...greeter("greeter-1"), version: "2.0.0" }, { ttl: 60_000 });
    const { pairs } = await client.read([{ prefix: "/micro/registry/" }]);
    assert.deepEqual(pairs.map(({ key }) => key), [
      "/micro/registry/greeter/greeter-1",
      "/micro/registry/greeter/greeter-1@greeter%202.0.0",
    ]);
    assert.deepEqual(JSON.parse(new TextDecoder().decode(pairs[0]!.value)), greeter("greeter-1"));
  });

  test("watches and registrations survive a server that is killed and started again", async () => {
    await using own = await startServer("etcd");
    const lines: string[] = [];
    const log = lineLogger((line) => lines.push(line), { time: false });
    await using registry = open({ address: own.address, log });
    const nodes = new Set<string>();
    const stop = new AbortController();
    const note = ({ type, ...event }: RegistryEvent) => {
      const services = "services" in event ? event.services : [event.service];
      if (type === "sync") nodes.clear();
      for (const { id } of services.flatMap((service) => service.nodes)) {
        if (type === "delete") nodes.delete(id);
        else nodes.add(id);
      }
    };
    const watching = (async () => {
      for await (const event of registry.watch({ service: "greeter", signal: stop.signal })) note(event);
    })();
    await registry.register(greeter("a"), { ttl: 60_000 });
    await until(() => nodes.has("a"));
    await own.kill();
    await assert.rejects(registry.register(greeter("b"), { ttl: 60_000 }), {
      status: "unavailable",
      detail: new RegExp(`^etcd at http://${own.address}: `),
    });
    await until(() => lines.some((line) => line.includes("registry cannot be read")));
    assert.deepEqual([...nodes], ["a"], "known nodes are kept");
    await own.restart();
    assert.equal(await registry.renew!(greeter("a"), { ttl: 60_000 }), true);
    await using other = open({ address: own.address });
    await other.register(greeter("b"), { ttl: 60_000 });
    await until(() => nodes.has("b"));
    stop.abort();
    await watching;
  });

  test("a user and password are used, and a wrong password is an error without it", async () => {
    await using own = await startServer("etcd");
    const admin = new EtcdClient({ address: own.address, fetch, clock });
    await admin.call("auth/user/add", { name: "root", password: "s3cret" });
    await admin.call("auth/role/add", { name: "root" });
    await admin.call("auth/user/grant", { user: "root", role: "root" });
    await admin.call("auth/enable", {});
    await using right = open({ address: own.address, username: "root", password: "s3cret" });
    await right.register(greeter("a"), { ttl: 60_000 });
    await using url = open({ address: `http://root:s3cret@${own.address}` });
    assert.equal((await url.getService("greeter")).length, 1);
    for (const wrong of [{ address: `http://root:wr0ng@${own.address}` }, { address: own.address }]) {
      await using registry = open(wrong);
      await assert.rejects(registry.getService("greeter"), (error: Error & { status: string }) => {
        assert.equal(error.status, "failed_precondition");
        assert.doesNotMatch(error.message, /wr0ng|s3cret/);
        return true;
      });
    }
  });

  test("https: connects over TLS, and checks the certificate", async () => {
    await clear();
    const secure = createServer({ cert: SERVER_CERT, key: SERVER_KEY }, (socket) => {
      const to = connect({ host: "127.0.0.1", port });
      socket.pipe(to).pipe(socket);
      for (const end of [socket, to]) end.on("error", () => void [socket, to].map((one) => one.destroy()));
    });
    await once(secure.listen(0, "127.0.0.1"), "listening");
    const at = `https://localhost:${(secure.address() as AddressInfo).port}`;
    await using trusting = open({ address: at, fetch: platform.fetchWith!({ ca: CA_CERT }) });
    await trusting.register(greeter("a"), { ttl: 60_000 });
    await using careful = open({ address: at });
    await assert.rejects(careful.getService("greeter"), { status: "unavailable" });
    secure.close();
  });

  test("a record that a late write has replaced is not renewed", async () => {
    await clear();
    await using registry = open();
    await registry.register(greeter("a"), { ttl: 60_000 });
    const { pairs: [{ key, value, lease }] } = await client.read([{ prefix: "/micro/registry/" }]);
    await registry.register(greeter("a", "127.0.0.1:2"), { ttl: 60_000 });
    await client.put(key, value, lease);
    assert.equal(await registry.renew!(greeter("a", "127.0.0.1:2"), { ttl: 60_000 }), false);
  });

  test("of several servers, one that responds is used", async () => {
    await clear();
    await using registry = open({ address: `127.0.0.1:1, ${address}` });
    await registry.register(greeter("a"), { ttl: 60_000 });
    assert.equal((await registry.getService("greeter")).length, 1);
  });

  test("a process that does not stay reads once a second", async () => {
    await clear();
    await using registry = open({ stays: () => false });
    const events = registry.watch({ service: "greeter" })[Symbol.asyncIterator]();
    assert.equal((await events.next()).value.type, "sync");
    await using other = open();
    await other.register(greeter("a"), { ttl: 60_000 });
    assert.equal((await events.next()).value.type, "create");
    await events.return?.();
  });
});
