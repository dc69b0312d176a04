/** TLS to servers that are found by IP address. The certificate is for `localhost` and 127.0.0.1, not for 127.0.0.2. */
// test: programs
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import { ConsulClient } from "../../../engines/consul/client/consul.ts";
import { RedisConnection } from "../../../engines/redis/client/redis.ts";
import { connect, createService, Method, Service, SILENT, system as machine } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { writeZone } from "../../../tools/servers/dns.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";
import { withVariables } from "../../support/registries.ts";
import { NEEDS_LINUX } from "../../support/systems.ts";

const system = await machine();
const IDENTITY = { cert: SERVER_CERT, key: SERVER_KEY };
const TRUST = { ca: CA_CERT };
const REFUSED = /certificate|cert's|TLS handshake/i;

@Service("localhost")
class Echo {
  @Method()
  hello() {
    return {};
  }
}

test(
  "each transport accepts the name in DNS or the IP address, and nothing else",
  { skip: NEEDS_LINUX || without("dns") },
  async () => {
    const [port] = await freePorts();
    const zone = ["localhost,other,127.0.0.2", "localhost.test,127.0.0.1"].map((line) =>
      `host-record=${line}`
    );
    await using dns = await startServer("dns", { kind: { prepare: (setup) => writeZone(setup, zone) } });
    const serve = (ip) =>
      createService({ registry: "memory", address: `${ip}:${port}`, tls: IDENTITY, grpc: true, log: SILENT })
        .handle(Echo);
    await using first = serve("127.0.0.1");
    await using second = serve("127.0.0.2");
    await Promise.all([first.start(), second.start()]);
    const call = (mesh, service) => mesh.call(service, "Localhost.Hello", {}, { retries: 0 });
    for (const protocol of ["muon", "connect", "grpc", "mucp"]) {
      const open = (name, options) =>
        connect({
          registry: `dns:${name}:${port}?server=${dns.address}&secure=true&protocol=${protocol}`,
          log: SILENT,
          ...options,
        });
      await using byName = await open("{service}", { tls: TRUST });
      assert.deepEqual(await call(byName, "localhost"), {}, protocol);
      // The connection to the same address is open by now. A second call could resume the refused session.
      for (let n = 0; n < 2; n++) await assert.rejects(call(byName, "other"), REFUSED, protocol);
      await using byIp = await open("{service}.test", { tls: TRUST });
      assert.deepEqual(await call(byIp, "localhost"), {}, protocol);
      await using distrusting = await open("{service}");
      await assert.rejects(call(distrusting, "localhost"), REFUSED, protocol);
    }
  },
);

test(
  "Consul's client follows CONSUL_TLS_SERVER_NAME, and reuses its connection",
  { skip: NEEDS_LINUX },
  async (t) => {
    const server = createServer(
      IDENTITY,
      (request, response) => response.end(String(request.socket.remotePort)),
    );
    t.after(() => {
      server.closeAllConnections();
      server.close();
    });
    await once(server.listen(0, "127.0.0.2"), "listening");
    const open = (name) =>
      ConsulClient.open({
        address: `https://127.0.0.2:${server.address().port}`,
        tls: TRUST,
        system: withVariables(system, { CONSUL_TLS_SERVER_NAME: name }),
      });
    const client = await open("localhost");
    const ports = new Set();
    for (let n = 0; n < 5; n++) ports.add((await client.get("port")).body);
    assert.ok(ports.size <= 2, `${ports.size} connections`);
    await assert.rejects((await open("other.test")).get("port"), REFUSED);
  },
);

test("a node of Redis Cluster may have the written, the announced or the chosen name", {
  skip: NEEDS_LINUX || without("redis"),
}, async () => {
  const [port, bus] = await freePorts(2);
  await using redis = await startServer("redis", {
    args: [
      `--bind 127.0.0.1 127.0.0.2 --tls-port ${port} --tls-cluster yes --tls-auth-clients no`,
      "--tls-cert-file cert --tls-key-file key --tls-ca-cert-file ca",
      `--cluster-enabled yes --cluster-port ${bus} --cluster-announce-ip 127.0.0.2`,
    ].flatMap((line) => line.split(" ")),
    kind: {
      prepare({ folder }) {
        for (const [name, text] of Object.entries({ ...IDENTITY, ...TRUST })) {
          writeFileSync(join(folder, name), text);
        }
      },
    },
  });
  async function ask(address, command, options = { slot: "a" }) {
    await using link = await RedisConnection.load({
      address,
      clock: system.clock,
      log: SILENT,
      tls: TRUST,
      ...options,
    });
    return await link.run((client) => client.call(...command.split(" ")));
  }
  await ask(redis.address, "CLUSTER ADDSLOTSRANGE 0 16383", {});
  await until(async () => String(await ask(redis.address, "CLUSTER SLOTS", {})).includes("127.0.0.2"));
  assert.equal(await ask(`rediss://localhost:${port}`, "PING"), "PONG");
  assert.equal(await ask(`rediss://127.0.0.2:${port}?servername=localhost`, "PING"), "PONG");
  await assert.rejects(ask(`rediss://127.0.0.1:${port}`, "PING"), REFUSED);
  await ask(redis.address, "CONFIG SET cluster-announce-hostname localhost", {});
  assert.equal(await ask(`rediss://127.0.0.1:${port}`, "PING"), "PONG");
});
