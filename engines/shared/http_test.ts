import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { system } from "../../mod.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { sleep } from "../../runtime/base/system/clock.ts";
import { fetchOf } from "../../runtime/base/http/fetch.ts";
import { HttpCluster } from "./http.ts";

const { clock, platform } = await system();

/** Starts a member for each handler; `null` is one that is dead. `seen` lists the requests besides pings. */
async function clusterOf(t, ...handlers) {
  const seen = [];
  const servers = await Promise.all(handlers.map(async (handle, member) => {
    const server = createServer((request, response) => {
      if (request.url !== "/ping") seen.push(`${member} ${request.url}`);
      request.resume().on("end", () => handle(request, response));
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = server.address();
    if (handle === null) await new Promise((resolve) => server.close(resolve));
    else t.after(() => void (server.closeAllConnections(), server.close()));
    return { host: "127.0.0.1", port, secure: false };
  }));
  const failures = { 401: "login", 429: "unreachable", 500: "unknown" };
  const judge = ({ status }) => failures[status] && [failures[status], `status ${status}`];
  return {
    seen,
    cluster: new HttpCluster({ engine: "X", servers, ping: "/ping", judge, fetch: fetchOf(platform), clock }),
  };
}

const works = (_, response) => response.end("ok");
const silent = () => {};
const responds = (status) => (_, response) => response.writeHead(status).end();

test("a read and a write find the member that works", async (t) => {
  for (const kind of ["read", "write"]) {
    const { cluster, seen } = await clusterOf(t, null, silent, works);
    assert.equal((await cluster[kind]({ path: "/a", method: "POST" })).text, "ok");
    if (kind === "write") assert.deepEqual(seen, ["2 /a"]);
  }
});

for (const method of ["POST", "PUT"]) {
  test(`a ${method} whose response is lost is not sent again`, async (t) => {
    const loses = (request, response) => request.url === "/lost" ? request.socket.destroy() : response.end();
    const { cluster, seen } = await clusterOf(t, loses, loses);
    await cluster.write({ path: "/first", method, body: 1 });
    await assert.rejects(cluster.write({ path: "/lost", method, body: 1 }), {
      status: "unavailable",
      detail: /^X at http.*unknown whether the write has happened$/,
    });
    assert.equal(seen.filter((one) => one.endsWith("/lost")).length, 1);
  });
}

test("a write goes to the next member only if the first has done nothing", async (t) => {
  const busy = await clusterOf(t, responds(429), works);
  assert.equal((await busy.cluster.write({ path: "/a" })).text, "ok");
  const broken = await clusterOf(t, responds(500));
  await assert.rejects(broken.cluster.write({ path: "/a" }), { failure: "unknown" });
  await assert.rejects(broken.cluster.read({ path: "/a" }), { failure: "unreachable" });
  await assert.rejects((await clusterOf(t, null)).cluster.write({ path: "/a" }), { failure: "unreachable" });
});

test("a refused login does not blame the caller", async (t) => {
  const { cluster } = await clusterOf(t, responds(401));
  await assert.rejects(cluster.read({ path: "/a" }), { status: "failed_precondition", id: "muon.x" });
});

test("callers with short deadlines leave a silent member", async (t) => {
  const { cluster } = await clusterOf(t, silent, works);
  const read = () => cluster.read({ path: "/a", signal: AbortSignal.timeout(100) });
  await assert.rejects(read(), { name: "TimeoutError" });
  while (!await read().catch(() => false));
});

test("64 requests run at once, and one that is aborted while it waits is never sent", async (t) => {
  const held = [];
  const full = Promise.withResolvers();
  const { cluster, seen } = await clusterOf(t, (_, response) => {
    if (held.push(response) === 64) full.resolve();
    if (held.length > 64) response.end();
  });
  const first = Array.from({ length: 64 }, () => cluster.read({ path: "/first" }));
  const leaving = new AbortController();
  const left = assert.rejects(cluster.write({ path: "/left", signal: leaving.signal }), {
    name: "AbortError",
  });
  const last = cluster.read({ path: "/last" });
  await full.promise;
  leaving.abort();
  await left;
  for (const response of held) response.end();
  await Promise.all([...first, last]);
  assert.deepEqual(seen.slice(64), ["0 /last"]);
});

test("lines are read across parts, from the member that works", async (t) => {
  const { cluster } = await clusterOf(t, silent, (_, response) => {
    const bytes = Buffer.from('{"a":"é"}\n\n2\n');
    response.write(bytes.subarray(0, 7));
    setTimeout(() => response.end(bytes.subarray(7)), 10);
  });
  const lines = cluster.lines({ path: "/a", signal: new AbortController().signal });
  assert.deepEqual(await Array.fromAsync(lines), [{ a: "é" }, 2]);
});

test("a read goes to the next member only when its response stops arriving", async () => {
  for (const stalls of [false, true]) {
    const clock = new VirtualClock();
    const began = clock.now();
    const asked = [];
    const slowly = async function* () {
      for (const byte of new TextEncoder().encode("é".repeat(20))) {
        yield await sleep(clock, 200).then(() => Uint8Array.of(byte));
      }
      if (stalls) await new Promise(() => {});
    };
    const fetch = () => {
      const isFirst = asked.push(clock.now() - began) === 1;
      return Promise.resolve({ status: 200, headers: new Headers(), body: isFirst ? slowly() : [] });
    };
    const servers = [1, 2].map((port) => ({ host: "127.0.0.1", port, secure: false }));
    const cluster = new HttpCluster({ engine: "X", servers, ping: "/", judge() {}, fetch, clock });
    const reading = cluster.read({ path: "/" });
    await clock.advance(9_000);
    assert.deepEqual([asked, (await reading).text], stalls ? [[0, 8_500], ""] : [[0], "é".repeat(20)]);
  }
});
