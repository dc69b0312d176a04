import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { system as machine } from "../../../mod.ts";
import { greeter, testRegistry } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import {
  checkNamespaces,
  harnessOf,
  idsOf,
  LONG,
  recordedLog,
  watchOf,
  withVariables,
} from "../../../tests/support/registries.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { UNREADY, withUnready } from "../../../runtime/base/model/record/readiness.ts";
import { createDnsRegistry } from "../../dns/registry/dns.ts";
import { renewOrRegister } from "../../../runtime/registry/registry.ts";
import { createConsulRegistry } from "./consul.ts";

const system = await machine();
const { skip, address } = await serverOrSkip("consul");

const open = (address, { variables, ...options } = {}) =>
  createConsulRegistry({ address, system: withVariables(system, variables), ...options });

/** Consul's own API, as other programs use it. */
async function ask(line, body, { at = address, token = "" } = {}) {
  const [method, path] = line.split(" ");
  const headers = token === "" ? {} : { "x-consul-token": token };
  const response = await fetch(`http://${at}/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, `${line}: ${text}`);
  return text === "" ? undefined : JSON.parse(text);
}

async function clear() {
  for (const id of Object.keys(await ask("GET agent/services"))) {
    await ask(`PUT agent/service/deregister/${id}`);
  }
}

/** One address for several agents. `choose` gets the number of the request and that of its connection. */
async function balancerOf(agents, choose) {
  const sockets = [];
  let requests = 0;
  const server = createServer((incoming, outgoing) => {
    const at = choose({ request: requests++, connection: sockets.indexOf(incoming.socket) }) % agents.length;
    const onward = request(
      `http://${agents[at].address}${incoming.url}`,
      { method: incoming.method },
      (response) => {
        response.pipe(outgoing.writeHead(response.statusCode));
      },
    );
    incoming.pipe(onward).on("error", () => outgoing.destroy());
  }).on("connection", (socket) => sockets.push(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${server.address().port}`,
    [Symbol.dispose]() {
      server.closeAllConnections();
      server.close();
    },
  };
}

testRegistry({
  name: "consul",
  skip,
  holds: (name) => /^\w+$/.test(name),
  async create() {
    await clear();
    return harnessOf(await open(address), await open(address));
  },
});

describe("consul registry", { skip }, () => {
  test("other programs see the address, plain labels and a passing check", async () => {
    await clear();
    await using registry = await open(address);
    const metadata = { zone: "a", "with.dot": "1", long: "x".repeat(600) };
    const record = greeter("1.0.0", "a", { address: "[::1]:4000", metadata });
    await registry.register(record, LONG);
    const [{ Service }] = await ask("GET health/service/greeter?passing");
    assert.deepEqual([Service.ID, Service.Address, Service.Port], ["a", "::1", 4000]);
    assert.deepEqual(Service.Meta, { version: "1.0.0", zone: "a" });
    assert.deepEqual(await registry.getService("greeter"), [record]);
    const subject = greeter("1.0.0", "a", { address: "muon.node.a" });
    await registry.register(subject, LONG);
    assert.deepEqual(await registry.getService("greeter"), [subject]);
  });

  test("services of other programs are found, with the protocol of their hint or of the address", async () => {
    await clear();
    const add = (ID, more) => ask("PUT agent/service/register", { ID, Name: "pay", Port: 80, ...more });
    await add("meta", { Meta: { protocol: "connect", zone: "z" }, Tags: ["grpc"] });
    await add("tag", { Tags: ["v-next", "edge", "grpc"], Address: "127.0.0.2" });
    await add("warning", { Check: { TTL: "1m", Status: "warning" } });
    await add("critical", { Check: { TTL: "1m" } });
    await add("broken", { Tags: ["v-7800"] });
    const { log, count } = recordedLog();
    const nodesAt = async (at) => {
      await using registry = await open(at, { log });
      const [{ nodes }] = await registry.getService("pay");
      return nodes.map(({ id, address, metadata }) => [id.split("@")[0], address, metadata]);
    };
    assert.deepEqual(await nodesAt(address), [
      ["meta", "127.0.0.1:80", { muon: "connect", zone: "z" }],
      ["tag", "127.0.0.2:80", { protocol: "grpc" }],
      ["warning", "127.0.0.1:80", { protocol: "unknown" }],
    ]);
    assert.equal(count(/record is skipped.*broken/), 1);
    assert.deepEqual((await nodesAt(`${address}?protocol=muon`))[2][2], { muon: "muon.v1" });
  });

  test("a watch of all services sees a check fail, and a node without a check move", async () => {
    await clear();
    await using registry = await open(address);
    await registry.register(greeter("1", "a"), LONG);
    await using watch = watchOf(registry);
    await watch.sees("a");
    await ask("PUT agent/check/fail/service:a");
    await watch.sees();
    for (const Port of [80, 81]) {
      await ask("PUT agent/service/register", { Name: "pay", Port });
      await until(() => watch.records[0]?.nodes[0].address === `127.0.0.1:${Port}`);
    }
  });

  test("another process removes a node, unless that has moved", async () => {
    await clear();
    await using here = await open(address);
    await using there = await open(address);
    await here.register(greeter("1", "a"), { ...LONG, detached: true });
    const moved = greeter("1", "a", { address: "127.0.0.1:9" });
    await there.register(moved, LONG);
    assert.equal(await here.renew(greeter("1", "a"), LONG), false);
    await here.deregister(greeter("1", "a"));
    assert.deepEqual(await idsOf(here), ["a"]);
    await here.deregister(moved);
    assert.deepEqual(await idsOf(here), []);
  });

  test("namespaces see only their own nodes", async () => {
    await clear();
    await checkNamespaces((namespace) => open(address, { namespace }));
    await using none = await open(address);
    assert.deepEqual(await none.getService("muon-shop_apart"), []);
    await assert.rejects(none.register({ ...greeter("1", "a"), name: "muon-shop_apart" }, LONG), RangeError);
  });

  test("another datacenter is read-only, and a wrong address names the cause", async () => {
    await using remote = await open(`${address}?dc=dc1`);
    assert.equal(remote.readOnly, true);
    await remote.listServices();
    await using nobody = await open(`http://ann:s3cret@127.0.0.1:${(await freePorts())[0]}`);
    await assert.rejects(nobody.register(greeter("1", "a"), LONG), (error) => {
      assert.match(error.detail, /^Consul at http:\/\/127.0.0.1:\d+: .*(refused|unable to connect)/i);
      return error.status === "unavailable" && !error.message.includes("s3cret");
    });
  });

  test("after an agent has lost its state, watches get a sync, and renewals register again", async () => {
    await using server = await startServer("consul");
    const { log, count } = recordedLog();
    await using registry = await open(server.address, { log });
    await using watch = watchOf(registry, "greeter");
    await registry.register(greeter("1", "a"), LONG);
    await watch.sees("a");
    await server.kill();
    await until(() => count(/registry cannot be read/) === 1);
    await watch.sees("a");
    await server.restart();
    await watch.sees();
    assert.equal(watch.events.at(-1).type, "sync");
    await renewOrRegister(registry, greeter("1", "a"), LONG);
    await watch.sees("a");
  });

  test("with ACLs and TLS, a token for one namespace works there and nowhere else", async () => {
    const [https] = await freePorts();
    await using server = await startServer("consul", {
      args: [
        '-hcl=acl{enabled=true, default_policy="deny", tokens{master="root", agent="root"}}',
        ...[`-hcl=ports{https=${https}}`, '-hcl=cert_file="cert"', '-hcl=key_file="key"'],
      ],
      kind: {
        prepare({ folder }) {
          for (const [name, text] of Object.entries({ cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT })) {
            writeFileSync(join(folder, name), text);
          }
        },
      },
    });
    const root = { at: server.address, token: "root" };
    const Rules = 'service_prefix "muon-shop_" { policy = "write" }\nnode_prefix "" { policy = "read" }';
    await until(() => ask("PUT acl/policy", { Name: "shop", Rules }, root).catch(() => false));
    const { SecretID } = await ask("PUT acl/token", { Policies: [{ Name: "shop" }] }, root);
    const at = `https://localhost:${https}`;
    const variables = { CONSUL_HTTP_TOKEN: SecretID, CONSUL_CACERT: join(server.setup.folder, "ca") };

    await using shop = await open(at, { namespace: "shop", variables });
    await using watch = watchOf(shop);
    await shop.register(greeter("1", "a"), LONG);
    assert.equal(await shop.renew(greeter("1", "a"), LONG), true);
    await watch.sees("a");
    await using other = await open(at, { namespace: "other", variables });
    await assert.rejects(other.register(greeter("1", "a"), LONG), {
      status: "failed_precondition",
      detail: /403 Permission denied/,
    });
    await using wrong = await open(at, { variables: { ...variables, CONSUL_HTTP_TOKEN: "wr0ng" } });
    await assert.rejects(
      wrong.getService("greeter"),
      ({ message }) => /ACL not found/.test(message) && !/wr0ng/.test(message),
    );
    await using careful = await open(at, { variables: { CONSUL_HTTP_TOKEN: SecretID } });
    await assert.rejects(careful.getService("greeter"), /certificate|issuer/i);
    await shop.deregister(greeter("1", "a"));
    await watch.sees();

    const file = join(server.setup.folder, "token");
    let token;
    async function rotate() {
      if (token !== undefined) await ask(`DELETE acl/token/${token.AccessorID}`, undefined, root);
      token = await ask("PUT acl/token", { Policies: [{ Name: "shop" }] }, root);
      writeFileSync(file, `${token.SecretID}\n`);
    }
    await rotate();
    await using rotating = await open(server.address, {
      namespace: "shop",
      variables: { CONSUL_HTTP_TOKEN_FILE: file },
    });
    await rotating.register(greeter("1", "a"), LONG);
    await watch.sees("a");
    await rotate();
    await renewOrRegister(rotating, greeter("1", "a"), LONG);
    // With the old token, the agent could not report that the node has crashed.
    const [check] = Object.keys(await ask("GET agent/checks", undefined, root));
    await ask(`PUT agent/check/fail/${check}`, undefined, root);
    await watch.sees();
    for (const replacing of [() => writeFileSync(file, ""), () => rmSync(file)]) {
      replacing();
      assert.equal(await rotating.renew(greeter("1", "a"), LONG), true);
    }
    await watch.sees("a");
    await rotate();
    await rotating.deregister(greeter("1", "a"));
    await watch.sees();
  });

  test("Weights become the weight of a node, by the state of its checks", async () => {
    await clear();
    const add = (ID, more) => ask("PUT agent/service/register", { ID, Name: "pay", Port: 80, ...more });
    const Weights = { Passing: 10, Warning: 2 };
    await add("a", { Weights });
    await add("b", { Weights, Check: { TTL: "1m", Status: "warning" } });
    await add("c", { Weights, Meta: { weight: "7" } });
    await add("d");
    await using registry = await open(address);
    const [{ nodes }] = await registry.getService("pay");
    assert.deepEqual(nodes.map(({ metadata }) => metadata.weight), ["10", "2", "7", undefined]);
    assert.equal(registry.weighted, true);
  });

  test("twenty processes watch twenty services each, within the agent's connections", async () => {
    await using server = await startServer("consul");
    const { log, count } = recordedLog();
    const registries = await Promise.all(Array.from({ length: 20 }, () => open(server.address, { log })));
    try {
      const records = registries.map((_, n) => ({ ...greeter("1", `n${n}`), name: `s${n}` }));
      const watches = registries.flatMap((registry) => records.map(({ name }) => watchOf(registry, name)));
      await Promise.all(registries.map((registry, n) => registry.register(records[n], LONG)));
      await until(() => watches.every(({ records }) => records.length === 1));
      await registries[19].register(withUnready(records[19], "db"), LONG);
      await until(() =>
        watches.filter(({ records }) => records[0].nodes[0].metadata[UNREADY] === "db").length === 20
      );
      assert.equal(count(/./), 0);
    } finally {
      for (const registry of registries) await registry[Symbol.asyncDispose]();
    }
  });

  test("behind one address for three agents, a node is listed once, and not after its stop", async () => {
    await using cluster = await startCluster("consul-cluster");
    const listed = () =>
      ask("GET health/service/greeter?passing", undefined, { at: cluster.members[0].address });
    const { log, count } = recordedLog();
    const record = greeter("1", "a");
    for (const unit of ["connection", "request"]) {
      // As if the balancer had closed the idle connections.
      let shift = 0;
      using balancer = await balancerOf(cluster.members, (numbers) => numbers[unit] + shift);
      await using registry = await open(balancer.address, { log });
      for (const unready of [undefined, "db", undefined, "cache"]) {
        await registry.register(withUnready(record, unready), LONG);
        shift++;
        assert.equal(await registry.renew(withUnready(record, unready), LONG), true, unit);
        assert.deepEqual((await listed()).map(({ Service }) => Service.Meta[UNREADY]), [unready], unit);
        assert.deepEqual(await idsOf(registry), ["a"]);
        shift++;
      }
      await registry.deregister(record);
      assert.deepEqual(await listed(), [], unit);
      await registry.register(record, LONG);
      shift++;
      await using another = await open(balancer.address);
      await another.deregister(record);
      assert.deepEqual(await listed(), [], unit);
    }
    assert.equal(count(/./), 0);

    // A balancer that has left an agent for good: the newest copy counts, and the log names the other.
    let current = 0;
    using sticky = await balancerOf(cluster.members, () => current);
    await using registry = await open(sticky.address, { log });
    for (const agent of [2, 0, 1]) {
      current = agent;
      await registry.register(withUnready(record, `at ${agent}`), LONG);
      assert.deepEqual(await registry.getService("greeter"), [withUnready(record, `at ${agent}`)]);
    }
    assert.equal(count(/stays registered until its time to live/), 2);
  });

  test("the dns registry finds all nodes, although Consul sends three over UDP", async () => {
    const [dns] = await freePorts();
    await using server = await startServer("consul", { args: [`-dns-port=${dns}`] });
    for (let n = 1; n <= 10; n++) {
      const service = { ID: `g${n}`, Name: "greeter", Address: `127.0.0.${n}`, Port: 80 };
      await ask("PUT agent/service/register", service, { at: server.address });
    }
    for (const port of [":80", ""]) {
      await using registry = await createDnsRegistry({
        address: `{service}.service.consul${port}?server=127.0.0.1:${dns}`,
        system,
      });
      assert.equal((await idsOf(registry)).length, 10);
    }
  });

  for (const fault of ["kill", "freeze"]) {
    test(`three servers: nodes and watches move on at a ${fault} of the leader`, async () => {
      await using cluster = await startCluster("consul-cluster");
      const raft = await ask("GET status/leader", undefined, { at: cluster.members[0].address });
      const leader = cluster.members.find(({ setup }) => raft.endsWith(`:${setup.ports[2]}`));
      const others = cluster.members.filter((member) => member !== leader);
      const all = [leader, ...others].map(({ address }) => address).join();
      await using writer = await open(all);
      await using reader = await open(all);
      await using watch = watchOf(reader, "greeter");
      await writer.register(greeter("1", "a"), LONG);
      await watch.sees("a");
      using _ = await leader[fault]();
      for (const id of ["a", "b"]) {
        await until(() => renewOrRegister(writer, greeter("1", id), LONG).then(() => true, () => false));
      }
      await watch.sees("a", "b");
      const agents = await Promise.all(
        others.map(({ address }) => ask("GET agent/services", undefined, { at: address })),
      );
      assert.deepEqual([...new Set(agents.flatMap(Object.keys))].sort(), ["a", "b"]);
      await writer.deregister(greeter("1", "b"));
      await watch.sees("a");
    });
  }
});

test("Consul is reached over a Unix socket, and below the path of an ingress", { skip }, async (t) => {
  const path = join(tmpdir(), `muon-consul-${crypto.randomUUID()}.sock`);
  const proxy = async (prefix, ...where) => {
    const server = createServer((from, to) => {
      if (!from.url.startsWith(`${prefix}/v1/`)) return to.writeHead(400).end();
      const url = `http://${address}${from.url.slice(prefix.length)}`;
      from.pipe(
        request(url, { method: from.method }, (got) => got.pipe(to.writeHead(got.statusCode, got.headers))),
      );
    }).listen(...where);
    t.after(() => void (server.closeAllConnections(), server.close()));
    await once(server, "listening");
    return server.address();
  };
  await proxy("", path);
  const { port } = await proxy("/infra/consul", 0, "127.0.0.1");
  await ask("PUT agent/service/register", { Name: "proxied", Address: "127.0.0.1", Port: 1 });
  t.after(() => ask("PUT agent/service/deregister/proxied"));
  for (const url of [`unix://${path}`, `http://127.0.0.1:${port}/infra/consul/`]) {
    await using registry = await open(undefined, { variables: { CONSUL_HTTP_ADDR: url } });
    assert.equal((await registry.getService("proxied")).length, 1, url);
  }
});
