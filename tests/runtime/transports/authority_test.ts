/** The name that a call by address sends and verifies. The certificate is for `localhost` and 127.0.0.1. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { createServer as createTlsServer } from "node:tls";
import { connect, createService, Method, Service, SILENT, system as machine } from "../../../mod.ts";
import { createHttpTransport } from "../../../runtime/transport/http/http.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";
import { NEEDS_LINUX } from "../../support/systems.ts";

const system = await machine();
const IDENTITY = { cert: SERVER_CERT, key: SERVER_KEY };
const REFUSED = /cert|TLS handshake/i;

@Service("echo")
class Echo {
  @Method()
  hello() {
    return {};
  }
}

/** Connects a client for which each name has this IP address. */
function open(ip: string) {
  const platform = new Proxy(system.platform, {
    get: (real, name) => name === "lookUpHost" ? () => Promise.resolve([ip]) : real[name],
  });
  return connect({ system: { ...system, platform }, registry: "memory", tls: { ca: CA_CERT }, log: SILENT });
}

const call = (mesh, options) =>
  mesh.call("echo", "Echo.Hello", {}, { retries: 0, timeout: 60_000, ...options });

async function serve(ip: string) {
  const options = { registry: "memory", address: `${ip}:0`, tls: IDENTITY, grpc: true, log: SILENT };
  const service = createService(options).handle(Echo);
  await service.start();
  return service;
}

test("the system's resolver finds a name of the hosts file", async () => {
  assert.deepEqual(await system.platform.lookUpHost("localhost"), ["127.0.0.1"]);
});

test("a certificate for the name is accepted at any address", { skip: NEEDS_LINUX }, async () => {
  await using service = await serve("127.0.0.2");
  await using mesh = await open("127.0.0.2");
  for (const scheme of ["wss", "https", "grpcs"]) {
    const address = `${scheme}://${service.address}`;
    assert.deepEqual(await call(mesh, { address: `dns+${address.replace("127.0.0.2", "localhost")}` }), {});
    assert.deepEqual(await call(mesh, { address, authority: "localhost" }), {});
    await assert.rejects(call(mesh, { address }), REFUSED, scheme);
  }
});

test("a certificate for the IP address does not stand in for the name", async () => {
  await using service = await serve("127.0.0.1");
  await using mesh = await open("127.0.0.1");
  for (const scheme of ["wss", "https", "grpcs"]) {
    const address = `${scheme}://${service.address}`;
    assert.deepEqual(await call(mesh, { address }), {});
    await assert.rejects(
      call(mesh, { address: `dns+${address.replace("127.0.0.1", "other")}` }),
      REFUSED,
      scheme,
    );
    await assert.rejects(call(mesh, { address, authority: "other" }), REFUSED, scheme);
  }
});

test("the handshake asks for the name", async (t) => {
  const names = [];
  const server = createTlsServer(IDENTITY, (socket) => {
    names.push(socket.servername);
    socket.destroy();
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  await using mesh = await open("127.0.0.1");
  for (const scheme of ["wss", "https"]) {
    await assert.rejects(call(mesh, { address: `dns+${scheme}://localhost:${server.address().port}` }));
    assert.deepEqual(names.splice(0), ["localhost"], scheme);
  }
});

test("Host is the name, or the authority", async (t) => {
  const hosts = new Set();
  const server = createServer((request, response) => {
    hosts.add(request.headers.host);
    response.writeHead(404, { connection: "close" }).end();
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address();
  await using mesh = await open("127.0.0.1");
  for (const scheme of ["ws", "http"]) {
    for (
      const [options, host] of [
        [{ address: `dns+${scheme}://payments:${port}` }, `payments:${port}`],
        [{ address: `dns+${scheme}://payments:${port}`, authority: "a.example" }, "a.example"],
        [{ address: `${scheme}://127.0.0.1:${port}`, authority: "b.example:81" }, "b.example:81"],
        [{ address: `${scheme}://127.0.0.1:${port}` }, `127.0.0.1:${port}`],
      ]
    ) {
      hosts.clear();
      await assert.rejects(call(mesh, options));
      assert.deepEqual([...hosts], [host], scheme);
    }
  }
});

test("a transport whose fetch would drop Host refuses an authority", async () => {
  const transport = createHttpTransport({ system, fetch: () => assert.fail("It has sent a request") });
  await using mesh = await connect({ registry: "memory", transport, log: SILENT });
  await assert.rejects(call(mesh, { address: "http://127.0.0.1:1", authority: "a.example" }), {
    status: "unimplemented",
    detail: /cannot send the Host a.example/,
  });
});
