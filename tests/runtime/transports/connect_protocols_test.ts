/** A service from a `.proto` file over Connect, gRPC-Web and gRPC: with connect-node as the peer, and with raw requests. */
import { Code, createClient, type Transport } from "@connectrpc/connect";
import {
  compressionGzip,
  connectNodeAdapter,
  createConnectTransport,
  createGrpcTransport,
  createGrpcWebTransport,
  Http2SessionManager,
} from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer, type IncomingMessage, request } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, describe, test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { connect, createService, SILENT } from "../../../mod.ts";
import { COMPRESSED, envelope } from "../../../runtime/transport/http/envelope.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { type Item, Shop } from "../../fixtures/proto/shop_pb.ts";
import { ProtoShop, ShopService } from "../../fixtures/proto_shop.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
const LONG = "x".repeat(5_000);

async function* streamOf<T>(...items: T[]): AsyncGenerator<T> {
  yield* items;
}

describe("connect-node calls muon", () => {
  const service = createService(memory).handle(ProtoShop);
  let sessionManager: Http2SessionManager;
  before(async () => {
    await service.start();
    sessionManager = new Http2SessionManager(`http://${service.address}`);
  });
  after(() => {
    sessionManager.abort();
    return service.stop();
  });

  const transports: Record<string, (options: { baseUrl: string }) => Transport> = {
    "Connect, HTTP/1.1": (options) => createConnectTransport({ ...options, httpVersion: "1.1" }),
    // On Deno, connect-node hangs if it reuses a connection after a GET, also with its own server.
    "Connect with GET": (options) =>
      createConnectTransport({
        ...options,
        httpVersion: "1.1",
        useHttpGet: true,
        nodeOptions: { agent: false },
      }),
    "Connect, HTTP/2": (options) => createConnectTransport({ ...options, httpVersion: "2", sessionManager }),
    "gRPC-Web, HTTP/1.1": (options) => createGrpcWebTransport({ ...options, httpVersion: "1.1" }),
    "gRPC-Web, HTTP/2": (options) => createGrpcWebTransport({ ...options, httpVersion: "2", sessionManager }),
    "gRPC": (options) => createGrpcTransport({ ...options, sessionManager }),
  };
  const formats = {
    protobuf: { useBinaryFormat: true },
    JSON: { useBinaryFormat: false },
    gzip: { sendCompression: compressionGzip, compressMinBytes: 0 },
  };

  for (const [name, createTransport] of Object.entries(transports)) {
    for (const [format, options] of Object.entries(formats)) {
      test(`${name}, ${format}: all four kinds of calls work, and errors keep their status`, async () => {
        const shop = createClient(
          Shop,
          createTransport({ ...options, baseUrl: `http://${service.address}` }),
        );
        assert.equal((await shop.getItem({ id: 2n ** 60n })).id, 2n ** 60n);
        await assert.rejects(shop.getItem({ id: 404n }), { code: Code.NotFound, rawMessage: "no such item" });
        assert.deepEqual(await Array.fromAsync(shop.watch({ id: 1n }), ({ id }) => id), [1n, 2n]);
        assert.equal((await shop.upload(streamOf({ name: LONG }, { name: "" }))).count, 2);
        assert.deepEqual(await Array.fromAsync(shop.haggle(streamOf({ euros: 3 })), ({ euros }) => euros), [
          1.5,
        ]);
      });
    }
  }
});

/** Its outputs are long enough to be compressed. */
const longShop = {
  getItem: () => ({ name: LONG }),
  watch: () => streamOf({ name: LONG }, { name: "short" }),
  upload: async (items: AsyncIterable<Item>) => ({ count: (await Array.fromAsync(items)).length }),
};

describe("muon calls connect-node", () => {
  const server = createServer(connectNodeAdapter({ routes: (router) => router.service(Shop, longShop) }));
  let last: IncomingMessage;
  server.on("request", (message) => last = message);
  const addressOf = (scheme: string) => `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`;
  before(() => once(server.listen(0, "127.0.0.1"), "listening"));
  after(() => {
    server.close();
    server.closeAllConnections();
  });

  for (
    const [scheme, encoding, timeout] of [
      ["http", "connect-content-encoding", "connect-timeout-ms"],
      ["grpc-web", "grpc-encoding", "grpc-timeout"],
    ] as const
  ) {
    test(`${scheme}: calls and streams work with and without gzip`, async () => {
      await using mesh = await connect(memory);
      for (const compression of [undefined, "gzip"] as const) {
        const shop = mesh.client(ShopService, {
          ...(compression && { compression }),
          address: addressOf(scheme),
        });
        assert.equal((await shop.getItem({})).name, LONG);
        assert.deepEqual(await Array.fromAsync(shop.watch({}), ({ name }) => name), [LONG, "short"]);
        assert.equal((await shop.upload(streamOf({ name: LONG }, { name: "" }))).count, 2);
        assert.equal(last.headers[encoding], compression);
      }
    });

    test(`${scheme}: a stream tells the server its totalTimeout, but not its timeout`, async () => {
      await using mesh = await connect(memory);
      const shop = mesh.client(ShopService, { address: addressOf(scheme) });
      await Array.fromAsync(shop.watch({}, { timeout: 60_000 }));
      assert.equal(last.headers[timeout], undefined);
      await Array.fromAsync(shop.watch({}, { totalTimeout: 60_000 }));
      assert.match(String(last.headers[timeout]), /^\d{5}m?$/);
    });
  }

  test("httpGet uses GET only for idempotent endpoints", async () => {
    await using mesh = await connect(memory);
    const shop = mesh.client(ShopService, { address: addressOf("http"), httpGet: true, compression: "gzip" });
    assert.deepEqual([(await shop.getItem({ id: 1n })).name, last.method], [LONG, "GET"]);
    await Array.fromAsync(shop.watch({}));
    assert.equal(last.method, "POST");
  });
});

test("a stream times out if the server sends its headers but no message", async () => {
  const server = createServer((message, response) => {
    response.writeHead(200, { "content-type": message.headers["content-type"] }).flushHeaders();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await using mesh = await connect(memory);
    const address = `grpc-web://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const shop = mesh.client(ShopService, { address, timeout: 100 });
    await assert.rejects(Array.fromAsync(shop.watch({})), { status: "deadline_exceeded" });
    await assert.rejects(Array.fromAsync(shop.haggle(streamOf({}))), { status: "deadline_exceeded" });
  } finally {
    server.close();
    server.closeAllConnections();
  }
});

test("a body that ends without a status is internal, and one that breaks off is unavailable", async () => {
  let breaksOff = false;
  const server = createServer((message, response) => {
    if (message.method !== "POST") return void response.writeHead(404).end();
    response.writeHead(200, { "content-type": message.headers["content-type"] });
    response.write(new Uint8Array(5), () => breaksOff ? response.destroy() : response.end());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await using mesh = await connect(memory);
    for (const status of ["internal", "unavailable"]) {
      breaksOff = status === "unavailable";
      for (const scheme of ["http", "grpc-web"]) {
        const shop = mesh.client(ShopService, { address: `${scheme}://127.0.0.1:${server.address().port}` });
        await assert.rejects(Array.fromAsync(shop.watch({})), { status }, scheme);
      }
    }
  } finally {
    server.close();
    server.closeAllConnections();
  }
});

describe("raw requests to a service without gRPC", () => {
  const cutOff = Promise.withResolvers<unknown>();
  const service = createService({ ...memory, grpc: false, limits: { maxMessage: 10_000 } }).handle(
    ShopService,
    {
      ...longShop,
      async *haggle(offers) {
        yield { euros: 1 };
        cutOff.resolve(await Array.fromAsync(offers).catch(({ status }) => status));
      },
    },
  );
  before(() => service.start());
  after(() => service.stop());

  /** Unlike `fetch`, this does not decompress. Without `body`, the request stays open. */
  async function post(method: string, headers: Record<string, string>, body?: Uint8Array | string) {
    const sent = request(`http://${service.address}/acme.shop.v1.Shop/${method}`, {
      method: "POST",
      headers,
      agent: false,
    });
    if (body === undefined) sent.write(envelope(utf8("{}")));
    else sent.end(body);
    const response: IncomingMessage = (await once(sent, "response"))[0];
    const bytes = Buffer.concat(await response.toArray());
    sent.destroy();
    return { status: response.statusCode, headers: response.headers, bytes, text: bytes.toString() };
  }
  const json = { "content-type": "application/json", "accept-encoding": "gzip" };
  const gzippedJson = { ...json, "content-encoding": "gzip" };
  const gzippedWeb = { "content-type": "application/grpc-web+json", "grpc-encoding": "gzip" };

  test("a response is compressed only if its request is", async () => {
    assert.equal(JSON.parse((await post("GetItem", json, "{}")).text).name, LONG);
    const { headers, bytes } = await post("GetItem", gzippedJson, gzipSync("{}"));
    assert.deepEqual([headers["content-encoding"], JSON.parse(String(gunzipSync(bytes))).name], [
      "gzip",
      LONG,
    ]);
    const stream = await post("Watch", gzippedWeb, envelope(utf8("{}")));
    assert.deepEqual([stream.headers["grpc-encoding"], stream.bytes[0]], ["gzip", COMPRESSED]);
    assert.match(stream.text, /"short".*grpc-status: 0/s);
  });

  test("gzip that is broken or expands beyond maxMessage is refused", async () => {
    const bomb = gzipSync(" ".repeat(5_000_000));
    assert.equal((await post("GetItem", gzippedJson, bomb)).status, 413);
    assert.equal((await post("GetItem", gzippedJson, "{}")).status, 400);
    assert.match((await post("GetItem", gzippedWeb, envelope(bomb, COMPRESSED))).text, /grpc-status: 8\r/);
  });

  test("grpc-web-text is base64 in both directions, in padded pieces", async () => {
    const type = { "content-type": "application/grpc-web-text" };
    const { text, headers } = await post("Upload", type, "AAAAAAA=AAAAAAIIAQ==");
    assert.equal(headers["content-type"], type["content-type"]);
    assert.equal(text, btoa("\0\0\0\0\x02\x08\x02") + btoa("\x80\0\0\0\x10grpc-status: 0\r\n"));
    assert.match(atob((await post("Upload", type, "????")).text), /grpc-status: 3\r.*not base64/s);
  });

  test("a deadline ends a stream that has begun, and the handler's input throws", async () => {
    const { text } = await post("Haggle", {
      "content-type": "application/grpc-web+json",
      "grpc-timeout": "300m",
    });
    assert.match(text, /"euros":1.*grpc-status: 4\r/s);
    assert.equal(await cutOff.promise, "deadline_exceeded");
  });
});
