/** The net host serves every protocol over HTTP/2. The client is `node:http2`. */
// test: every runtime
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http2";
import { connect as connectTcp } from "node:net";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Hono } from "hono";
import { serveNet } from "../../../adapters/net/net_host.ts";
import { createService, SILENT } from "../../../mod.ts";
import { Frame, PREFACE } from "../../../runtime/base/http/http2/frames.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { ProtoShop } from "../../fixtures/proto_shop.ts";

function client(address: string) {
  const session = connect(`http://${address}`).on("error", () => {});
  return {
    session,
    async ask(fields: OutgoingHttpHeaders, body?: string) {
      const request = session.request({ ":method": body === undefined ? "GET" : "POST", ...fields });
      if (body !== undefined) request.end(body);
      const [headers] = await once(request, "response") as [IncomingHttpHeaders];
      return { status: headers[":status"], headers, text: (await Array.fromAsync(request)).join("") };
    },
    [Symbol.dispose]: () => session.destroy(),
  };
}

test("Connect, mucp, health checks and routes share one HTTP/2 connection", async () => {
  const app = new Hono().post("/echo", (c) => new Response(c.req.raw.body)).get("/who", (c) => {
    for (const cookie of ["a=1", "b=2"]) c.header("set-cookie", cookie, { append: true });
    c.header("connection", "keep-alive");
    return c.text(`${c.req.url} ${c.req.header("host")} ${c.req.header("cookie")}`);
  });
  await using service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(
    new ProtoShop(),
  ).app(app);
  await service.start();
  using http = client(service.address!);
  const json = { "content-type": "application/json" };
  const call = { ...json, ":path": "/acme.shop.v1.Shop/GetItem" };
  const large = '{"id":5}'.padEnd(1e6);
  assert.match((await http.ask(call, '{"id":5}')).text, /"thing"/);
  assert.match((await http.ask(call, large)).text, /"thing"/);
  assert.match((await http.ask({ ...call, "content-length": large.length }, large)).text, /"thing"/);
  assert.match((await http.ask({ ...json, "micro-endpoint": "Shop.GetItem" }, "{}")).text, /"thing"/);
  assert.equal((await http.ask({ ...call, origin: "https://evil.example" }, "{}")).status, 403);
  assert.equal((await http.ask({ ":path": "/healthz" })).status, 200);
  assert.equal((await http.ask({ ":path": "/nothing" })).status, 404);
  assert.ok((await http.ask({ ":path": "/echo" }, large)).text === large);
  const who = await http.ask({
    ":path": "/x/../who?q",
    ":authority": "shop.example",
    cookie: ["c=3", "d=4"],
  });
  assert.deepEqual([who.text, who.headers["set-cookie"]], [
    "http://shop.example/who?q shop.example c=3; d=4",
    ["a=1", "b=2"],
  ]);
  assert.equal((await http.ask({ ":path": "/who", ":method": "HEAD" })).text, "");
});

test("a protocol that throws causes a 500, and a reset cancels the response and aborts the request", async () => {
  const reports: string[] = [];
  const canceled = Promise.withResolvers<boolean>();
  await using host = await serveNet({ report: (message) => reports.push(message) });
  host.mount({
    name: "test",
    matches: () => true,
    fetch(request) {
      if (request.url.endsWith("/throw")) throw new Error("secret");
      return new Response(
        new ReadableStream({
          start: (body) => body.enqueue(utf8("a")),
          cancel: () => canceled.resolve(request.signal.aborted),
        }),
      );
    },
  });
  using http = client(host.addresses[0]!);
  const { status, text } = await http.ask({ ":path": "/throw" });
  assert.deepEqual([status, text.includes("secret"), reports], [500, false, [
    'protocol "test" failed at GET /throw',
  ]]);
  const request = http.session.request({ ":path": "/" });
  await once(request, "data");
  request.close();
  assert.equal(await canceled.promise, true);
});

test("HTTP/2 is recognized if its preface arrives in parts, and PROPFIND is HTTP/1.1", async () => {
  await using host = await serveNet();
  const firstBytes = async (request: Uint8Array) => {
    const socket = connectTcp(Number(host.addresses[0]!.split(":")[1]), "127.0.0.1");
    socket.write(request.subarray(0, 2));
    await setTimeout(20);
    socket.write(request.subarray(2));
    const [bytes] = await once(socket, "data");
    socket.destroy();
    return bytes;
  };
  assert.equal((await firstBytes(PREFACE))[3], Frame.SETTINGS);
  assert.match(String(await firstBytes(utf8("PROPFIND / HTTP/1.1\r\nhost: a\r\n\r\n"))), /^HTTP\/1.1 404/);
});
