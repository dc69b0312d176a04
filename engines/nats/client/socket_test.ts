/** NATS over WebSocket. No connection of this file uses TCP. */
// test: programs
import { wsconnect } from "@nats-io/nats-core";
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, Service, SILENT, system } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { without } from "../../../tools/programs.ts";
import { natsWebSocket } from "../../../tools/servers/nats_websocket.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { connectNats } from "./nats.ts";

const { clock, platform } = await system();
const open = (address, tls) => connectNats({ address, clock, platform, tls, log: SILENT });

const counts = kv("counts", z.number());

@Service("counter")
class Counter {
  @Method()
  add(_, ctx) {
    return ctx.use(counts).update("n", (n = 0) => n + 1);
  }
}

describe("NATS over WebSocket", { skip: without("nats") }, () => {
  test("serves as registry, transport, broker and store, also after a restart", async () => {
    await using server = await startServer("nats-websocket");
    const options = {
      ...{ registry: "nats", transport: "nats", broker: "jetstream", namespace: "shop", log: SILENT },
      ...{ registryAddress: server.url, transportAddress: server.url, brokerAddress: server.url },
      settings: { kv: `nats:${server.url}` },
    };
    const heard = [];
    await using service = createService(options)
      .handle(Counter)
      .subscribe("added", (event) => void heard.push(event), { queue: "q" });
    await service.start();
    await using mesh = await connect(options);
    assert.equal(await mesh.client("counter").add({}, { timeout: realLimit(60_000) }), 1);
    await server.kill();
    await server.restart();
    // A call is lost if the node has not connected again yet.
    await until(async () => await mesh.client("counter").add({}, { timeout: realLimit(1_000) }) > 1, {
      despiteErrors: true,
    });
    await mesh.publish("added", "x".repeat(500_000));
    const other = await wsconnect({ servers: server.url });
    other.publish("muon.ns.shop.added", '"from another client"');
    await other.drain();
    await until(() => heard.length === 2);
    assert.deepEqual(heard.map(({ length }) => length), [500_000, 19]);
  });

  test("checks the certificate and the password", async () => {
    const config = "authorization { user: ann, password: right }";
    const kind = natsWebSocket({ tls: { cert: SERVER_CERT, key: SERVER_KEY }, config });
    await using server = await startServer("nats-websocket", { kind });
    const login = (password) => server.url.replace("//", `//ann:${password}@`);
    await assert.rejects(
      open(login("right")),
      /Cannot connect to NATS.*Check the address and the certificates/,
    );
    await assert.rejects(open(login("guess"), { ca: CA_CERT }), /^(?!.*guess).*Authorization Violation/);
    await using nats = await open(login("right"), { ca: CA_CERT });
    await nats.connection.flush();
  });

  test("closes although the server is silent, and is refused beside TCP", async () => {
    await using server = await startServer("nats-websocket");
    const nats = await open(server.url);
    await assert.rejects(
      open(`127.0.0.1:${server.setup.ports[2]}`),
      /either TCP or WebSocket in one process/,
    );
    await assert.rejects(open(`${server.url},nats://127.0.0.1:1`), /must be ws:\/\/host:port\/path/);
    using _ = server.freeze();
    await nats[Symbol.asyncDispose]();
    assert.ok(nats.connection.isClosed());
  });

  test("says what a web server has responded to its path", async () => {
    await using server = await startServer("nats-websocket");
    const monitor = `ws://127.0.0.1:${server.setup.ports[1]}`;
    await assert.rejects(
      open(`${monitor}/a/b`),
      /\/a\/b does not open a WebSocket, it responded with HTTP 404/,
    );
  });
});
