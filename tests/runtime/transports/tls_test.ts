/** Services over TLS, by flags' files and by options, on this runtime's own sockets. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { Hono } from "hono";
import {
  connect,
  type Context,
  createService,
  type ServiceDefinition,
  SILENT,
  system,
} from "../../../mod.ts";
import type { MeshTls } from "../../../plugin.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { RENEWAL } from "../../../runtime/service/internal/tls_renewal.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";
import { runMuon } from "../../support/command.ts";
import { NEEDS_LINUX } from "../../support/systems.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const definition: ServiceDefinition = {
  name: "test.secure",
  version: "1",
  handler: "Secure",
  metadata: {},
  forward: [],
  endpoints: [{ name: "Secure.Hello", member: "hello", idempotent: true }],
  subscriptions: [],
};

test("a service with certificate and key is called over TLS by clients that trust its CA", async () => {
  const service = createService({ ...memory, tls: { cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT } })
    .handle(definition, { hello: () => "over TLS" });
  await service.start();
  const [record] = await service.registry.getService("test.secure");
  assert.equal(record!.nodes[0]!.metadata.secure, "true");
  assert.equal(await service.call("test.secure", "Secure.Hello"), "over TLS", "itself, too");

  const mesh = await connect({ ...memory, tls: { ca: CA_CERT } });
  assert.equal(await mesh.call("test.secure", "Secure.Hello"), "over TLS");
  await mesh[Symbol.asyncDispose]();

  const stranger = await connect(memory);
  await assert.rejects(
    Promise.resolve(stranger.call("test.secure", "Secure.Hello", undefined, { retries: 0 })),
    (error: Error) => {
      assert.match(error.message, /certificate|self.signed|issuer|UNABLE_TO|unknown authority/i);
      return true;
    },
  );
  await stranger[Symbol.asyncDispose]();
  await service.stop();
});

test("a service with TLS can be called by its address, and a call without TLS fails with an error that says so", async () => {
  const service = createService({ ...memory, tls: { cert: SERVER_CERT, key: SERVER_KEY } })
    .handle(definition, { hello: () => "over TLS" });
  await service.start();
  const place = `localhost:${service.address!.split(":")[1]}`;
  await using mesh = await connect({ ...memory, tls: { ca: CA_CERT } });
  const call = async (address: string) =>
    await mesh.call("test.secure", "Secure.Hello", undefined, { address, retries: 0 });
  assert.equal(await call(`wss://${place}`), "over TLS");
  assert.equal(await call(`https://${place}/`), "over TLS");
  await assert.rejects(call(place), /it wants TLS: call wss:\/\/localhost/);
  await assert.rejects(call(`http://${place}`), /it wants TLS: call https:\/\/localhost/);
  await service.stop();
});

test("the error for a server that speaks neither HTTP nor TLS does not suggest TLS", async () => {
  for (const answer of ["garbage\r\n\r\n", ""]) {
    const server = createServer((socket) => {
      socket.on("error", () => {});
      socket.once("data", () => socket.end(answer));
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const place = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    await using mesh = await connect(memory);
    for (const address of [place, `http://${place}`]) {
      const call = mesh.call("test.secure", "Secure.Hello", undefined, { address, retries: 0 });
      await assert.rejects(Promise.resolve(call), (error: Error) => !/TLS/.test(error.message));
    }
    server.close();
  }
});

for (const transport of ["http", "mucp", "grpc"]) {
  test(`over ${transport}, a client sends its certificate to a service that asks for it`, async () => {
    const service = createService({
      ...memory,
      tls: { cert: SERVER_CERT, key: SERVER_KEY, clientCa: CA_CERT },
    }).handle(definition, { hello: (_: unknown, ctx: Context) => ctx.peer.identity ?? "nobody" });
    await service.start();
    const call = async (tls: MeshTls) => {
      await using mesh = await connect({ ...memory, transport, tls });
      return await mesh.call<string>("test.secure", "Secure.Hello", undefined, { retries: 0 });
    };
    const known = { ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY };
    assert.match(await call(known), /greeter/);
    assert.match(await call(known), /greeter/, "another mesh, with the same certificate");
    await assert.rejects(call({ ca: CA_CERT }), { status: "unavailable" }, "without a certificate");
    await assert.rejects(call({}), { status: "unavailable" }, "without the authority");
    await service.stop();
  });
}

test("responses of a service that asks for certificates arrive byte for byte", async () => {
  const bytes = Uint8Array.of(0xa1, 0x61, 0xff, 0x80, 0xe9);
  const service = createService({
    ...memory,
    tls: { cert: SERVER_CERT, key: SERVER_KEY, clientCa: CA_CERT },
  })
    .handle(definition, { hello: () => ({ bytes }) })
    .app(new Hono().get("/bytes", () => new Response(bytes)));
  await service.start();
  const known = { ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY };
  for (const transport of ["ws", "http", "mucp", "grpc"]) {
    await using mesh = await connect({ ...memory, transport, tls: known });
    const call = () =>
      mesh.call<{ bytes: Uint8Array }>("test.secure", "Secure.Hello", undefined, {
        contentType: "application/cbor",
      });
    for (const response of await Promise.all([call(), call(), call()])) {
      assert.deepEqual([...response.bytes], [...bytes], transport);
    }
  }

  // Several requests in one piece: the later responses wait until the first is sent.
  const socket = connectTls({
    ...known,
    host: "127.0.0.1",
    port: Number(service.address!.split(":")[1]),
    servername: "localhost",
  });
  const parts: Uint8Array[] = [];
  socket.on("data", (part) => parts.push(part));
  const closed = once(socket, "close");
  const call = "POST /test.secure.Secure/Hello HTTP/1.1\r\nhost: localhost\r\n" +
    "content-type: application/cbor\r\ncontent-length: 1\r\n\r\n\xf6";
  const route = "GET /bytes HTTP/1.1\r\nhost: localhost\r\n";
  socket.write(Buffer.from(`${call}${call}${route}\r\n${route}connection: close\r\n\r\n`, "latin1"));
  await closed;
  const received = Buffer.concat(parts).toString("latin1");
  assert.equal(received.split("\xa1\x61\xff\x80\xe9").length - 1, 4, received);
  await service.stop();
});

test("invalid keys and certificates are rejected by name before the service listens or connects", async () => {
  const wrong: readonly [MeshTls & { clientCa?: string }, RegExp][] = [
    [
      { cert: SERVER_CERT, key: CLIENT_KEY },
      /option tls\.key does not belong to the certificate of .* tls\.cert/,
    ],
    [
      { cert: SERVER_CERT, key: SERVER_KEY, clientCa: SERVER_KEY },
      /option tls\.clientCa holds no certificate/,
    ],
    [{ ca: "nothing" }, /option tls\.ca holds no certificate/],
  ];
  for (const [tls, message] of wrong) {
    const service = createService({ ...memory, tls }).handle(definition, { hello: () => "never" });
    await assert.rejects(service.start(), message);
  }
  await assert.rejects(connect({ ...memory, tls: { ca: "nothing" } }), /option tls\.ca holds no certificate/);
});

test("events are published over TLS only if the publisher trusts the subscriber's CA", async () => {
  await using registry = createMemoryRegistry({ system: await system() });
  const shared = {
    registry,
    broker: "http",
    log: SILENT,
    tls: { cert: SERVER_CERT, key: SERVER_KEY, ca: CA_CERT },
  };
  const heard = Promise.withResolvers<unknown>();
  const service = createService({ ...shared, name: "test.hearing" })
    .subscribe("secure.said", (event) => heard.resolve(event), { everyNode: true });
  await service.start();
  await using mesh = await connect({
    ...shared,
    tls: { ca: CA_CERT },
    // On a busy machine, the handshake may take longer than the 500 ms that a publisher waits.
    system: { ...await system(), clock: new VirtualClock() },
  });
  assert.equal((await mesh.publish("secure.said", "over TLS")).accepted, 1);
  assert.equal(await heard.promise, "over TLS");
  await using stranger = await connect({ registry, broker: "http", log: SILENT });
  assert.equal((await stranger.publish("secure.said", "in vain")).accepted, 0, "nobody it trusts");
  await service.stop();
});

test("a process that only calls uses the certificates that renewTls reads", async () => {
  const service = createService({ ...memory, tls: { cert: SERVER_CERT, key: SERVER_KEY } })
    .handle(definition, { hello: () => "over TLS" });
  await service.start();
  const clock = new VirtualClock();
  let ca = CLIENT_CERT;
  await using mesh = await connect({
    ...memory,
    system: { ...await system(), clock },
    tls: { ca },
    renewTls: () => ({ ca }),
  });
  const options = { address: `wss://localhost:${service.address!.split(":")[1]}`, retries: 0 };
  const call = async () => await mesh.call("test.secure", "Secure.Hello", undefined, options);
  await assert.rejects(call(), { status: "unavailable" });
  ca = CA_CERT;
  await clock.advance(RENEWAL);
  assert.equal(await call(), "over TLS");
  await service.stop();
});

for (const transport of ["http", "mucp", "grpc"]) {
  for (const tls of [undefined, { cert: SERVER_CERT, key: SERVER_KEY, clientCa: CA_CERT }]) {
    const how = tls === undefined ? "without TLS" : "with client certificates";
    test(`metadata that is not ASCII arrives and comes back over ${transport} ${how}`, async () => {
      const service = createService({ ...memory, ...(tls === undefined ? {} : { tls }) }).handle(definition, {
        hello: (_: unknown, ctx: Context) => {
          const name = ctx.metadata.get("x-name")!;
          ctx.setTrailer({ "x-back": name });
          return name;
        },
      });
      await service.start();
      const own = { ca: CA_CERT, cert: CLIENT_CERT, key: CLIENT_KEY };
      await using mesh = await connect({ ...memory, transport, ...(tls === undefined ? {} : { tls: own }) });
      for (const name of ["Jürgen", "日本 €", "ÿ\u0100"]) {
        const call = mesh.call("test.secure", "Secure.Hello", undefined, { metadata: { "x-name": name } });
        assert.equal(await call, name);
        assert.equal((await call.trailer).get("x-back"), name);
      }
      await service.stop();
    });
  }
}

test(
  "with --tls_server_name, a node must show that name, whatever its address",
  { skip: NEEDS_LINUX },
  async () => {
    const real = await system();
    const registry = createMemoryRegistry({ system: real });
    const options = { registry, broker: "http", log: SILENT, tls: { ca: CA_CERT }, grpc: true };
    const naming = (name) => {
      const env = { value: (key) => key === "MUON_TLS_SERVER_NAME" ? name : undefined };
      return { ...real, platform: Object.create(real.platform, { env }) };
    };
    // The certificate is for localhost and 127.0.0.1.
    const rows = [
      ["127.0.0.2", undefined, false],
      ["127.0.0.2", "localhost", true],
      ["127.0.0.1", "other.example", false],
    ];
    for (const [host, name, isAccepted] of rows) {
      const tls = { cert: SERVER_CERT, key: SERVER_KEY };
      // A record cannot choose another name than the flag.
      const metadata = name === "other.example" ? { muon_server_names: "localhost" } : {};
      await using service = createService({ ...options, tls, metadata, address: `${host}:0` })
        .handle(definition, { hello: () => "hi" }).subscribe("a", () => {}, { everyNode: true });
      await service.start();
      for (const transport of ["ws", "http", "mucp", "grpc"]) {
        const { grpc: _, ...client } = options;
        await using mesh = await connect({ ...client, transport, system: naming(name) });
        const call = mesh.call("test.secure", "Secure.Hello", undefined, { retries: 0 });
        const result = await Promise.resolve(call).catch((error) => error.status);
        assert.equal(result, isAccepted ? "hi" : "unavailable", `${transport} ${host} ${name}`);
        if (transport !== "ws") continue;
        const { accepted } = await mesh.publish("a", {}).catch(() => ({ accepted: 0 }));
        assert.equal(accepted, Number(isAccepted), `event ${host} ${name}`);
      }
    }
  },
);

test("muon call reaches a forwarded port with TLS, without the registry", async () => {
  const tls = { cert: SERVER_CERT, key: SERVER_KEY };
  await using service = createService({ ...memory, namespace: "shop", tls }).handle(definition, {
    hello: () => "hi",
  });
  await service.start();
  const line = `call test.secure hello --node wss://${service.address} --tls_server_name`;
  const code = { ...memory, tls: { ca: CA_CERT } };
  assert.equal(await runMuon(`${line} localhost`, { code }), '"hi"\n');
  assert.match(await runMuon(`${line} other.example`, { code }), /certificate|cert's/);
});
