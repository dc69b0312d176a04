/** What browsers' pages may do at a service's port: what a browser sends for them is sent here. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { type Context, createService, MuonError, type Service, SILENT, system } from "../../mod.ts";
import { createHttpTransport } from "../../runtime/transport/http/http.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { definition } from "../support/worlds/service_world.ts";

describe("a browser's page", () => {
  let service: Service;
  let origin: string;
  before(async () => {
    service = createService({
      registry: "memory",
      broker: "http",
      log: SILENT,
      cors: ["https://shop.example"],
    }).handle(definition, { hello: () => "hi", hang: () => {} })
      .subscribe("user.created", () => {}, { everyNode: true });
    await service.start();
    origin = `http://${service.address}`;
  });
  after(() => service.stop());

  const call = (headers: Record<string, string>) =>
    fetch(`${origin}/greeter.Greeter/Hello`, { method: "POST", headers });

  test("a page can call the service that served it, and with cookies if its origin is listed", async () => {
    const own = await call({ origin, "sec-fetch-site": "same-origin" });
    assert.deepEqual([own.status, await own.json()], [200, "hi"]);
    const shop = await call({ origin: "https://shop.example", cookie: "session=1" });
    assert.equal(shop.status, 200);
    assert.equal(shop.headers.get("access-control-allow-credentials"), "true");
    assert.equal(shop.headers.get("vary"), "origin");
    await shop.body?.cancel();
  });

  test("web pages of another site cannot call, even if the site's hostname resolves to this machine", async () => {
    const port = new URL(origin).port;
    for (const foreign of ["https://evil.example", "null", `http://evil.example:${port}`]) {
      const answer = await call({ origin: foreign });
      assert.equal(answer.status, 403, foreign);
      assert.equal(answer.headers.get("access-control-allow-origin"), null);
      assert.match((await answer.json()).message, /--server_cors/);
    }
  });

  test("WebSockets and event deliveries of pages follow the same rule as calls", async () => {
    const { platform } = await system();
    const dial = (from: string) =>
      platform.dialWebSocket(`ws://${service.address}/`, { protocol: "muon.v1", headers: { origin: from } });
    for (const allowed of [origin, "https://shop.example"]) (await dial(allowed)).terminate();
    await assert.rejects(dial("https://evil.example"), /muon\.v1/);

    const [record] = await service.registry.getService("micro.http.broker");
    const url = `${origin}/?id=${record!.nodes[0]!.id}`;
    const event = JSON.stringify({ Header: { "Micro-Topic": "user.created" }, Body: "e30=" });
    const deliver = async (from: string, method = "POST") => {
      const answer = await fetch(url, {
        method,
        headers: { origin: from, "access-control-request-method": "POST" },
        ...(method === "POST" ? { body: event } : {}),
      });
      await answer.body?.cancel();
      return [answer.status, answer.headers.get("access-control-allow-origin")];
    };
    assert.deepEqual(await deliver(origin), [204, origin]);
    assert.deepEqual(await deliver("https://shop.example", "OPTIONS"), [204, "https://shop.example"]);
    assert.deepEqual(await deliver("https://evil.example"), [403, null]);
    assert.deepEqual(await deliver("https://evil.example", "OPTIONS"), [403, null]);
  });
});

describe("a stream without envelopes", () => {
  const ended = Promise.withResolvers<void>();
  let service: Service;
  let base: string;
  before(async () => {
    service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle({
      ...definition,
      endpoints: [
        { name: "Greeter.Count", member: "count", idempotent: true, kind: "server" },
        { name: "Greeter.Wait", member: "wait", idempotent: true, kind: "server" },
        { name: "Greeter.Hello", member: "hello", idempotent: false, kind: "unary" },
      ],
    }, {
      async *count({ to }: { to: number }) {
        for (let n = 1; n <= to; n++) {
          if (n === 3) throw new MuonError("aborted", "no three");
          yield { n };
        }
      },
      async *wait(_input: unknown, { signal }: Context) {
        yield 1;
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
        ended.resolve();
      },
      hello: () => "hi",
    });
    await service.start();
    base = `http://${service.address}/greeter.Greeter/`;
  });
  after(() => service.stop());

  const read = async (path: string, init: RequestInit = {}) => {
    const answer = await fetch(base + path, init);
    return [answer.status, answer.headers.get("content-type"), await answer.text()];
  };
  const error = '{"code":"aborted","message":"no three"}';

  test("is lines of JSON for curl, of which the last may be an error", async () => {
    const post = (body: string, type = "application/json") =>
      read("Count", { method: "POST", body, headers: { "content-type": type } });
    assert.deepEqual(await post('{"to":2}'), [200, "application/x-ndjson", '{"n":1}\n{"n":2}\n']);
    const [, , failed] = await post('{"to":3}');
    assert.equal(failed, `{"n":1}\n{"n":2}\n{"error":${error}}\n`);
    assert.deepEqual((await post("{}", "text/plain"))[0], 415);
    const got = await read(`Count?connect=v1&encoding=json&base64=1&message=${btoa('{"to":1}')}`, {
      headers: { accept: "application/jsonl" },
    });
    assert.deepEqual(got, [200, "application/jsonl", '{"n":1}\n']);
  });

  test("EventSource gets a stream as events, and a last one that tells it not to reconnect", async () => {
    const headers = { accept: "text/event-stream" };
    const count = (to: number) => `Count?message=${encodeURIComponent(JSON.stringify({ to }))}`;
    assert.deepEqual(await read(count(1), { headers }), [
      200,
      "text/event-stream",
      ':\n\ndata: {"n":1}\n\nevent: end\nid: end\ndata: {}\n\n',
    ]);
    const [, , failed] = await read(count(3), { headers });
    assert.match(
      String(failed),
      /data: \{"n":2\}\n\nevent: error\nid: end\ndata: \{"code":"aborted",.*\}\n\n$/,
    );
    assert.equal((await read(count(1), { headers: { ...headers, "last-event-id": "end" } }))[0], 204);
  });

  test("ends its handler when the page is closed", async () => {
    const closed = new AbortController();
    const answer = await fetch(`${base}Wait`, {
      headers: { accept: "text/event-stream" },
      signal: closed.signal,
    });
    await answer.body!.getReader().read();
    closed.abort();
    await ended.promise;
  });

  test("a stream can be opened with GET only by allowed pages and for idempotent endpoints", async () => {
    const browser = { "user-agent": "Mozilla/5.0" };
    const get = async (headers: Record<string, string>, path = "Count?message={}") =>
      (await read(path, { headers }))[0];
    assert.equal(await get({}, "Hello"), 405);
    assert.equal(await get({}, "Count?to=3"), 400);
    assert.equal(await get({ ...browser, "sec-fetch-site": "same-origin" }), 200);
    assert.equal(await get({ ...browser, referer: new URL("/page", base).href }), 200);
    assert.equal(await get(browser), 403);
    assert.equal(await get({ ...browser, "sec-fetch-site": "cross-site" }), 403);
    assert.equal(await get({ ...browser, referer: "http://evil.example/" }), 403);
  });
});

test("a silent stream sends keep-alive data, so that proxies do not close it", async () => {
  const clock = new VirtualClock();
  const transport = createHttpTransport({ system: createVirtualSystem({ clock }) });
  const protocol = transport.protocol!((call) => call.begin!());
  const ask = (accept: string) =>
    protocol.fetch!(new Request("http://localhost/a.A/B", { headers: { accept } }), { address: "" });
  const events = (await ask("text/event-stream")).body!.getReader();
  const next = async (reader: ReadableStreamDefaultReader<Uint8Array>) =>
    new TextDecoder().decode((await reader.read()).value);
  assert.equal(await next(events), ":\n\n");
  const lines = ask("*/*");
  await clock.advance(15_000);
  assert.equal(await next(events), ":\n\n");
  assert.equal(await next((await lines).body!.getReader()), "\n");
});
