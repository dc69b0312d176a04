/** A method that takes its body as a stream, at each entry point and from the typed clients. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Hono } from "hono";
import * as z from "zod";
import { connect, createService, definitionOf, fetchHandler, Method, Service } from "../../mod.ts";
import { once } from "../../os/mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../web/site/mod.ts";
import { Files, MAX_SIZE, states } from "../fixtures/uploads/files.ts";
import { fetchDoor, IN_PROCESS, publicDoor, siteDoors } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";
import { beginHttp2Upload, beginUpload } from "../support/uploads.ts";

const LARGE = Uint8Array.from({ length: 5_000_000 }, (_, at) => at % 251);
const LARGE_SUMMARY = `5000000 ${LARGE.reduce((sum, byte) => (sum * 31 + byte) % 1_000_003, 0)}`;
const streamOf = (content) => new Blob([content]).stream();
const reaches = (name, state) =>
  until(() => states.get(name) === state, { what: `${name} ${state}`, state: () => states.get(name) });

const handlers = [typedCalls, openApiDocument];
const app = new Hono()
  .use("/files/signed", async (c, next) => (await c.req.text(), next()))
  .use((c, next) => (c.req.raw.headers.get("cookie"), next()));

for (const [site, options] of Object.entries({ "without an app": {}, "with an app": { app } })) {
  test(`a site ${site} takes uploads`, async () => {
    await using doors = await siteDoors([Files], defineWeb({ handlers, ...options }));
    await doors.each(async ({ address, send }, doorName) => {
      states.clear();
      const put = async (name, request) => JSON.parse((await send(`PUT /files/${name}`, request)).text);
      const headers = { "content-type": "video/mp4", "cookie": "micro-token=" };
      assert.equal(
        await put("a?contentType=x", { headers, body: LARGE }),
        `${LARGE_SUMMARY} video/mp4 5000000`,
      );
      assert.equal(await put("empty", { body: "" }), "0 0 application/octet-stream 0");
      assert.equal(await put("signed", { body: "a" }), "1 97 application/octet-stream 1");
      assert.equal((await put("a", { headers: { "content-encoding": "gzip" }, body: "a" })).code, 415);

      for (
        const [name, length, status] of [["secret", 9, 403], ["unread", 9, 200], ["b", MAX_SIZE + 1, 413]]
      ) {
        using unfinished = beginUpload(address, name, length);
        assert.deepEqual([(await unfinished.response).status, states.get(name)], [status, undefined]);
      }

      using long = beginUpload(address, "long");
      await reaches("long", "reading");
      long.write("x".repeat(MAX_SIZE - 4));
      assert.equal((await long.response).status, 413);
      await until(() => ["canceled", "resource_exhausted"].includes(states.get("long")));

      for (const length of [undefined, 9]) {
        {
          using _broken = beginUpload(address, `broken${length}`, length);
          await reaches(`broken${length}`, "reading");
        }
        await reaches(`broken${length}`, "canceled");
      }

      // `Bun.serve` has no HTTP/2 without TLS.
      if (doorName === "public" || doorName.startsWith("native") && "Deno" in globalThis) {
        using reset = beginHttp2Upload(address, "reset");
        await reaches("reset", "reading");
        reset.cancel();
        await reaches("reset", "canceled");
      }

      const files = createClient<Files>("files", { url: `http://${address}` });
      const data = new Blob(["a"], { type: "image/png" });
      assert.equal(await files.put({ name: "c", data }), "1 97 image/png 1");
      assert.equal(await files.put({ name: "c", data, contentType: "a/b" }), "1 97 a/b 1");
      assert.match(await files.put({ name: "c", data: streamOf("a"), contentType: "a/b" }), /^1 97 a\/b/);
      assert.equal((await Array.fromAsync(files.progress({ data: new Blob([LARGE]) }))).at(-1), LARGE.length);
    });
  });
}

let door;
before(async () =>
  void (door = await publicDoor([Files], { web: defineWeb({ handlers }), namespace: "one" }))
);
after(() => door[Symbol.asyncDispose]());

test("a pause ends an upload, but its duration does not", async () => {
  const limits = { bodyTimeout: 1_500 };
  const web = defineWeb({ timeout: 100 });
  await using own = await publicDoor([Files], { web, limits, namespace: "slow" });
  await using gateway = await testGateway({ mesh: own.service, web, limits });
  await using forwarding = await fetchDoor((request, peer) => gateway.fetch(request, { peer }));
  const checkEntryPoint = async ({ address }, at) => {
    using stalled = beginUpload(address, `stalled${at}`, 9);
    using steady = beginUpload(address, `steady${at}`, 25);
    for (let sent = 5; sent < 25; sent++) steady.write(await sleep(100, "x"));
    assert.deepEqual([(await steady.response).status, (await stalled.response).status], [200, 408]);
    await until(() => ["canceled", "deadline_exceeded"].includes(states.get(`stalled${at}`)));
  };
  await Promise.all([
    ...[own, forwarding].map(checkEntryPoint),
    assert.rejects(own.service.client<Files>("files").put({ name: "silent", data: new ReadableStream() }), {
      status: "deadline_exceeded",
      message: /limit bodyTimeout/,
    }),
  ]);
});

test("fetchHandler reads nothing for a refused caller, and checks the declared length", async () => {
  await using service = createService({ ...IN_PROCESS, namespace: "guest", web: defineWeb({ hosts: [] }) });
  const handler = fetchHandler(service.handle(Files));
  await service.start();
  const put = (name, body, headers = {}) =>
    handler(new Request(`http://localhost/files/${name}`, { method: "PUT", body, headers, duplex: "half" }), {
      clientAddress: "203.0.113.7",
    });
  let reads = 0;
  const watched = new ReadableStream({ pull: () => void reads++ }, { highWaterMark: 0 });
  assert.deepEqual([(await put("secret", watched)).status, reads], [403, 0]);
  assert.equal((await put("a", streamOf(new Uint8Array(MAX_SIZE)))).status, 200);
  for (const length of ["1", "3"]) {
    assert.equal((await put(length, streamOf("ab"), { "content-length": length })).status, 400);
    assert.equal(states.get(length), "invalid_argument");
  }
});

for (const transport of ["ws", "http", "grpc"]) {
  test(`a service sends an upload over ${transport}`, async () => {
    states.clear();
    const options = { ...IN_PROCESS, transport, namespace: transport };
    await using service = createService(options).handle(Files);
    await service.start();
    await using mesh = await connect(options);
    const files = mesh.client<Files>("files");
    const data = new Blob([LARGE], { type: "video/mp4" });
    assert.equal(await files.put({ name: "a", data }), `${LARGE_SUMMARY} video/mp4 5000000`);
    const direct = { address: service.address, contentType: "application/json" };
    for (const client of [files, mesh.client(definitionOf(Files))]) {
      assert.equal(await client.count({ data: streamOf("ab") }, direct), 2);
    }
    assert.equal((await Array.fromAsync(files.progress({ data }))).at(-1), LARGE.length);

    const refused = (input, status) => assert.rejects(files.put({ name: "b", ...input }), { status });
    await refused({ data: new Blob([LARGE, LARGE]) }, "resource_exhausted");
    assert.equal(states.get("b"), undefined);
    await refused({ data: streamOf(new Uint8Array(MAX_SIZE + 1)) }, "resource_exhausted");
    await refused({ data: streamOf("ab"), contentLength: 3 }, "invalid_argument");
    await refused({ data: LARGE }, "invalid_argument");
    await refused(
      { data: new ReadableStream({ start: (source) => source.enqueue("text") }) },
      "invalid_argument",
    );

    let [source, isCanceled] = [undefined, false];
    const openStream = () =>
      new ReadableStream({
        start: (controller) => (source = controller).enqueue(Uint8Array.of(1)),
        cancel: () => void (isCanceled = true),
      });
    const broken = refused({ name: "broken", data: openStream() }, "canceled");
    await reaches("broken", "reading");
    source.error(new Error("the disk has failed"));
    await Promise.all([broken, reaches("broken", "canceled")]);
    await refused({ name: "secret", data: openStream() }, "permission_denied");
    await until(() => isCanceled);
  });
}

test("a call without a body is told how to send one", async () => {
  const unaryCall = await fetch(`http://${door.service.address}/files.Files/Put`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ name: "a", data: {} }),
  });
  assert.match(await unaryCall.text(), /takes an upload/);
  const files = createClient<Files>("files", { url: `http://${door.address}`, routes: true });
  await assert.rejects(files.state({ name: new Blob([]) }), { message: /name is no upload/ });
});

test("with a new token, the browser's client sends a Blob again, but not a stream", async () => {
  const tokens = [];
  const files = createClient<Files>("files", {
    url: `http://${door.address}`,
    token: ({ renew }) => renew ? "new" : "old",
    fetch(request) {
      if (request.method === "GET") return fetch(request);
      tokens.push(request.headers.get("authorization"));
      const error = { id: "muon.auth", status: "unauthenticated", code: 401, detail: "", notProcessed: true };
      return tokens.at(-1) === "Bearer new" ? fetch(request) : Response.json(error, { status: 401 });
    },
  });
  await assert.rejects(files.count({ data: streamOf("ab") }), { status: "unauthenticated" });
  assert.deepEqual(tokens, ["Bearer old"]);
  assert.equal(await files.count({ data: new Blob(["ab"]) }), 2);
});

test("OpenAPI describes the body as bytes", async () => {
  const { parameters, requestBody } = JSON.parse((await door.send("GET /openapi.json")).text)
    .paths["/files/{name}"].put;
  assert.deepEqual(parameters.map(({ name }) => name), ["name"]);
  assert.deepEqual(requestBody.content, {
    "application/octet-stream": { schema: { type: "string", format: "binary" } },
  });
});

test("once refuses an upload, whose bytes it cannot compare", async () => {
  const input = z.object({ data: z.instanceof(ReadableStream) });
  @Service("repeated")
  class Repeated {
    @Method({ input, body: "data", upload: { maxSize: 1 }, interceptors: [once()] })
    put(_) {}
  }
  await assert.rejects(publicDoor([Repeated]), /does not work with streams/);
});
