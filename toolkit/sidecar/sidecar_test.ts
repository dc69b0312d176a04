/** `muon sidecar` over real ports. `tests/interop/sidecar_test.ts` runs it with Python and Go. */
// test: heavy
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { createService } from "../../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { assertGolden, runMuon, type RunningMuon, startMuon } from "../../tests/support/command.ts";
import { type NotesWorld, startNotes } from "../../tests/support/notes.ts";
import { freePort } from "./program.ts";
import { NEEDS_POSIX } from "../../tests/support/systems.ts";

const TOKEN = "0123456789abcdef";
const BEARER = { authorization: `Bearer ${TOKEN}` };
const URL_PRINTED = /muon sidecar on (\S+)/;

let world: NotesWorld;
let sidecars: RunningMuon[];
/** URLs of a sidecar for local programs, and of one with a token. */
let open: string, closed: string;

const start = (flags: string) => startMuon(`sidecar --sidecar_address :0 ${flags}`, world);
const isListed = async (name: string) => (await runMuon("list", world)).includes(name);

before(async () => {
  world = await startNotes();
  sidecars = [start(""), start(`--sidecar_token ${TOKEN} --expose acme.*,!acme.notes.remove`)];
  open = await sidecars[0]!.printed(URL_PRINTED);
  closed = await sidecars[1]!.printed(URL_PRINTED);
});
after(async () => {
  for (const part of [...sidecars, world]) await part[Symbol.asyncDispose]();
});

/** Sends JSON, and returns the status and the body. */
async function send(
  url: string,
  body?: unknown,
  { method = body === undefined ? "GET" : "POST", ...headers }: Record<string, string> = {},
) {
  const response = await fetch(url, {
    method,
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body) ?? null,
  });
  return `${response.status} ${await response.text()}`.trim();
}

async function openSocket(url: string) {
  const socket = new WebSocket(url.replace("http", "ws"));
  const received: string[] = [];
  socket.onmessage = ({ data }) => received.push(data);
  await new Promise((resolve, reject) => Object.assign(socket, { onopen: resolve, onerror: reject }));
  return {
    socket,
    next: async (part: string) => JSON.parse(await until(() => received.find((text) => text.includes(part)))),
    [Symbol.dispose]: () => socket.close(),
  };
}

/** A program whose responses a test sets. */
async function startApp() {
  const requests: { readonly path: string; readonly headers: IncomingHttpHeaders }[] = [];
  const statuses: Record<string, number> = {};
  const server = createServer((request, response) => {
    const { url: path = "", headers } = request.resume();
    if (request.method === "POST") requests.push({ path, headers });
    response.writeHead(statuses[path] ?? 200, { "content-type": "application/json", connection: "close" })
      .end("{}");
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { requests, statuses, address, [Symbol.dispose]: () => void server.close() };
}

describe("the sidecar's API", () => {
  test("calls by path and by /rpc, with headers as metadata", async () => {
    assert.equal(await send(`${open}/acme.notes/get`, { id: 1 }), `200 {"text":"note 1"}`);
    const rpc = { service: "acme.notes", method: "Notes.Get", request: `{"id":2}` };
    assert.equal(await send(`${open}/rpc`, rpc), `200 {"text":"note 2"}`);
    const headers = { ...BEARER, tenant: "a", "muon-account": "root" };
    assert.equal(await send(`${closed}/acme.notes/metadata`, {}, headers), `200 {"tenant":"a"}`);
  });

  test("calls the node at the address in /rpc, if it is registered", async () => {
    using first = await startApp();
    using second = await startApp();
    const nodes = [first, second].map(({ address }) => ({
      id: address,
      address,
      metadata: { muon: "connect" },
    }));
    const record = { name: "pair", nodes };
    await send(`${open}/registry?ttl=1m`, record);
    const rpc = (address: string) => send(`${open}/rpc`, { service: "pair", method: "Pair.Get", address });
    await until(async () => await rpc(first.address) === "200 {}" && await rpc(second.address) === "200 {}");
    const before = first.requests.length;
    for (let round = 0; round < 10; round++) assert.equal(await rpc(second.address), "200 {}");
    assert.equal(first.requests.length, before);
    assert.match(await rpc("192.0.2.1:80"), /^404 .*pair has no node 192.0.2.1:80/);
    await send(`${open}/registry`, record, { method: "DELETE" });
  });

  test("says what is wrong with a request", async () => {
    assert.match(await send(`${open}/acme.notes/get`, { id: 0 }), /^404 .*there is no note 0/);
    assert.match(await send(`${open}/acme.notes/gett`, {}), /^404 .*Did you mean get/);
    assert.match(await send(`${open}/acme.ntoes/get`, {}), /^503 .*Did you mean acme.notes/);
    assert.match(await send(`${open}/publish/a%20b`, {}), /^400 .*topic/i);
    assert.match(await send(`${open}/%ff/get`, {}), /^400 /);
    assert.match(await send(`${open}/`), /^404 .*POST \/SERVICE\/METHOD/);
  });

  test("refuses foreign pages, missing tokens, and what is not allowed", async () => {
    for (
      const path of [
        "/acme.notes/remove",
        "/acme.notes/Notes.Remove",
        "/acme.notes/REMOVE",
        "/acme.notes/Debug.Recent",
        "/publish/a",
        "/broker?topic=a",
        "/registry?ttl=1s",
        "/rpc",
      ]
    ) {
      const body = { id: 1, service: "acme.notes", method: "remove" };
      assert.match(await send(open + path, body, { origin: "https://evil.example" }), /^403 /, path);
      assert.match(await send(closed + path, body), /^401 /, path);
      assert.match(await send(closed + path, body, BEARER), /^403 /, path);
    }
    await assert.rejects(openSocket(`${closed}/registry`));
    assert.deepEqual(world.notes.removed, []);
  });

  test("serves Go Micro's /registry, with its JSON and a watch", async () => {
    const record = {
      Name: "foo.bar",
      Nodes: [{ Id: "foo-1", Address: "127.0.0.1", Port: 9091, Metadata: { Zone: "a" } }],
    };
    using watch = await openSocket(`${open}/registry`);
    await watch.next("acme.notes");
    assert.match(await send(`${open}/registry`, record), /^400 .*time to live/);
    assert.match(await send(`${open}/registry?ttl=soon`, record), /^400 .*ttl/);
    assert.equal(await send(`${open}/registry?ttl=5m`, record), "200");
    const { Action, Service } = await watch.next("foo.bar");
    assert.deepEqual([Action, Service.nodes], ["create", [{
      id: "foo-1",
      address: "127.0.0.1:9091",
      metadata: { Zone: "a" },
    }]]);
    assert.match(await send(`${open}/registry?service=foo.bar`), /^200 \[\{"name":"foo.bar"/);
    assert.equal(await send(`${open}/registry`, record, { method: "DELETE" }), "200");
    await watch.next(`"delete"`);
    assert.match(await send(`${open}/registry?service=foo.bar`), /^404 /);
    assert.doesNotMatch(await send(`${open}/registry`), /sidecar/);
  });

  test("serves Go Micro's /broker, also with the broker http", async () => {
    await using http = startMuon("sidecar --sidecar_address :0 --registry memory --broker http");
    for (const url of [open, await http.printed(URL_PRINTED)]) {
      using topic = await openSocket(`${url}/broker?topic=foo`);
      topic.socket.send("Hello World!");
      assert.equal((await topic.next("SGVsbG8gV29ybGQh")).Header["Content-Type"], "text/plain");
      assert.equal(await send(`${url}/broker?topic=foo`, 1, { timestamp: "1499951537" }), "200");
      assert.equal((await topic.next(`"MQ=="`)).Header.Timestamp, "1499951537");
    }
    assert.match(await send(`${open}/broker`, 1), /^400 .*Topic not specified/);
  });
});

describe("a program", () => {
  test("gets calls directly, with metadata and deadline, and no Debug calls", async () => {
    using app = await startApp();
    await using sidecar = start(`--server_name py.direct --server_address ${app.address}`);
    await sidecar.printed(/ready/);
    assert.match(await runMuon("health py.direct --timeout 30s", world), new RegExp(`${app.address} +ok`));
    const url = `${await sidecar.printed(URL_PRINTED)}/py.direct/sayHello`;
    assert.equal(await send(url, {}, { tenant: "a", "connect-timeout-ms": "50000" }), "200 {}");
    assert.deepEqual(app.requests.map(({ path }) => path), ["/py.direct.Direct/SayHello"]);
    const { tenant, "connect-timeout-ms": timeout } = app.requests[0]!.headers;
    assert.equal(tenant, "a");
    assert.ok(Number(timeout) > 5_000 && Number(timeout) <= 50_000);
  });

  for (const transport of ["ws", "http"]) {
    test(`runs a call once if it responds with 404, and may respond with 204, at a sidecar with ${transport}`, async () => {
      using app = await startApp();
      const name = `py.${transport}.plain`;
      Object.assign(app.statuses, { [`/${name}.Plain/Find`]: 404, [`/${name}.Plain/Remove`]: 204 });
      await using sidecar = start(
        `--server_name ${name} --server_address ${app.address} --transport ${transport}`,
      );
      await sidecar.printed(/ready/);
      const url = `${await sidecar.printed(URL_PRINTED)}/${name}`;
      assert.match(await send(`${url}/find`, {}), /^404 .*not_found/);
      assert.equal(await send(`${url}/remove`, {}), "204");
      assert.equal(app.requests.length, 2);
    });
  }

  test("is registered and gets events only while it is healthy, and gets an event again until it returns 2xx", async () => {
    using app = await startApp();
    await using sidecar = start(
      `--server_name py.flaky --server_address ${app.address} --healthcheck_url /health --healthcheck_interval 20ms --subscribe job=/jobs`,
    );
    await sidecar.printed(/ready/);
    Object.assign(app.statuses, { "/health": 503, "/jobs": 500 });
    await sidecar.printed(/unhealthy {2}py.flaky gets no calls: GET \/health returned HTTP 503/);
    const { id } = await world.mesh.publish("job", {}, { key: "é 1", metadata: { tenant: "a" } });
    assert.equal(await isListed("py.flaky"), false);
    assert.match(await send(`${await sidecar.printed(URL_PRINTED)}/health`), /^503 /);
    assert.equal(app.requests.length, 0);
    app.statuses["/health"] = 200;
    await until(() => app.requests[0]);
    app.statuses["/jobs"] = 200;
    const { headers } = await until(() => app.requests[1]);
    assert.deepEqual([headers["muon-event-id"], headers["muon-topic"], headers.tenant], [id, "job", "a"]);
    assert.equal(headers["muon-event-key"], "%C3%A9%201");
    assert.match(headers["muon-unique-event-id"], /^[0-9a-f]{32}$/);
    assert.equal(await isListed("py.flaky"), true);
  });

  test(
    "is deregistered when it ends, and the sidecar ends with its exit code",
    { skip: NEEDS_POSIX },
    async () => {
      using app = await startApp();
      const file = join(world.folder, "end");
      await using sidecar = start(
        `--server_name py.short --server_address ${app.address} -- sh -c 'until [ -e "${file}" ]; do sleep 0.1; done; exit 7'`,
      );
      await sidecar.printed(/ready/);
      await writeFile(file, "");
      assert.equal(await sidecar.exited, 7);
      assert.equal(await isListed("py.short"), false);
      assert.match(
        await runMuon("sidecar --sidecar_address :0 -- no-such-program", world),
        /no such program[^]*exit 2/,
      );
    },
  );

  test("is killed if it ignores SIGTERM", { skip: NEEDS_POSIX }, async () => {
    const file = join(world.folder, "pid");
    await using sidecar = start(
      `--stop_timeout 50ms -- sh -c 'trap "" TERM; echo $$ > "${file}"; exec sleep 600'`,
    );
    const pid = await until(() => readFile(file, "utf8").then(Number, () => 0));
    await sidecar[Symbol.asyncDispose]();
    assert.throws(() => process.kill(pid, 0));
  });
});

describe("a busy program", () => {
  /** A program that responds to a request only when the test says so, and to `/health` when it has no other. */
  async function startWorker() {
    const held = [];
    const checks = [];
    const answerChecks = () => held.length === 0 && checks.splice(0).forEach((response) => response.end());
    const server = createServer((request, response) => {
      response.setHeader("content-type", "application/json").setHeader("connection", "close");
      (request.resume().method === "POST" ? held : checks).push(response);
      answerChecks();
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const answer = () => {
      held.shift()?.end("{}");
      answerChecks();
    };
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    return { held, checks, answer, address, [Symbol.dispose]: () => void server.close() };
  }

  test("gets at most --sidecar_concurrency events of all topics, and a stop leaves the others their attempts", async () => {
    using app = await startWorker();
    await using sidecar = start(
      `--server_name py.slow --server_address ${app.address} --sidecar_concurrency 2 --subscribe a=/a --subscribe b=/b`,
    );
    await sidecar.printed(/ready/);
    for (const topic of "aaaaaabbbbbb") await world.mesh.publish(topic, {});
    for (let answered = 0; answered < 3; answered++) {
      await until(() => app.held.length >= 2);
      await isListed("py.slow");
      assert.equal(app.held.length, 2);
      app.answer();
    }
    await until(() => app.held.length === 2);
    const stopped = sidecar[Symbol.asyncDispose]();
    await until(async () => !await isListed("py.slow"));
    app.answer();
    app.answer();
    await stopped;

    const attempts = [];
    await using next = createService({ ...world.code, name: "py.slow" });
    for (const topic of "ab") {
      next.subscribe(topic, (_, { eventAttempt }) => void attempts.push(eventAttempt), {
        queue: "py.slow",
        durable: false,
      });
    }
    await next.start();
    await until(() => attempts.length === 7);
    assert.deepEqual(attempts, Array(7).fill(1));
  });

  test("stays registered while its check waits behind an event or a call, and does not delay a stop", async () => {
    await Promise.all(["event", "call"].map(async (kind) => {
      using app = await startWorker();
      await using sidecar = start(
        `--server_name py.${kind} --server_address ${app.address} --healthcheck_url /health --healthcheck_interval 20ms --subscribe ${kind}=/events`,
      );
      await sidecar.printed(/ready/);
      const url = await sidecar.printed(URL_PRINTED);
      const sent = send(kind === "event" ? `${url}/publish/event` : `${url}/py.call/score`, {});
      await until(() => app.checks.length > 0);
      // Two checks would time out meanwhile.
      await new Promise((resolve) => setTimeout(resolve, 4_500));
      assert.doesNotMatch(sidecar.output, /unhealthy/);
      const stopped = sidecar[Symbol.asyncDispose]();
      await until(async () => !await isListed(`py.${kind}`));
      app.answer();
      await Promise.all([sent, stopped]);
    }));
  });
});

describe("--proxy_address", () => {
  /** A machine that sees no service by itself. */
  const laptop = (env: Record<string, string>) => ({
    code: { registry: "memory" } as const,
    env,
    stdin: `{"id":4}`,
  });

  test("prints what the command prints at the sidecar", async () => {
    const file = join(world.folder, "input.json");
    await writeFile(file, `{"id":3}`);
    for (
      const line of [
        "list",
        "list --json",
        "get acme.notes --timeout 30s",
        `call acme.notes get '@${file}'`,
        "call acme.notes get -",
        "call acme.notes get id=0 --json",
        "call acme.notes metadata --metadata a=b=c,d",
      ]
    ) {
      assert.equal(
        await runMuon(line, laptop({ MICRO_PROXY_ADDRESS: open })),
        await runMuon(line, { ...world, stdin: `{"id":4}` }),
      );
    }
    await runMuon(`types acme.notes --timeout 30s --out '${file}'`, laptop({ MUON_PROXY_ADDRESS: open }));
    assert.match(await readFile(file, "utf8"), /interface AcmeNotes/);
  });

  test("prints a stream as it comes, and Ctrl-C cancels the handler", async () => {
    await using muon = startMuon(`--proxy_address ${new URL(open).host} call acme.notes follow`, laptop({}));
    await muon.printed(/first/);
    await muon[Symbol.asyncDispose]();
    assert.equal(await muon.exited, 130);
    await until(() => world.notes.followers === 0);
  });

  test("subscribes and publishes", async () => {
    const options = laptop({ MUON_PROXY_ADDRESS: open });
    await using subscriber = startMuon("subscribe news --first 1", options);
    await subscriber.printed(/Waiting/);
    assert.match(await runMuon("publish news a=1", options), /taken by 1/);
    await subscriber.printed(/news \{"a":"1"\}/);
  });

  test("explains what is refused", async () => {
    let text = "";
    for (
      const line of [
        "call acme.notes get id=1",
        "call acme.notes remove id=1",
        "call acme.notes remove id=1 --json",
        "call acme.notes Debug.Recent",
        "call acme.notes metadata --metadata Muon-Account=root",
        "publish a",
        "subscribe a --queue orders",
        "events --again all",
        "deregister service {}",
        "list --registry mdns",
        "list --proxy_token wrong",
        `list --proxy_address :${await freePort()}`,
        "list --proxy_address ftp://example.com",
        "list --proxy_address example.com:8081",
        "web --proxy_address :8081",
      ]
    ) {
      text += `$ muon ${line}\n${await runMuon(
        line,
        laptop({ MUON_PROXY_ADDRESS: closed, MUON_PROXY_TOKEN: TOKEN }),
      )}\n`;
    }
    assertGolden("real/proxy", text.replaceAll(/:\d{5}\b/g, ":49152"));
  });

  test("gives a hostile client no files, plugins or programs of the sidecar's machine", async () => {
    const file = join(world.folder, "written");
    const run = (...args: unknown[]) => send(`${open}/-/command`, { args });
    assert.match(await run("call", "acme.notes", "get", "@package.json"), /Files cannot be read here/);
    assert.match(await run("register", "@package.json"), /Files cannot be read here/);
    assert.match(await run("types", "acme.notes", "--out", file), /Files cannot be written here/);
    assert.equal(existsSync(file), false);
    for (const flag of ["--registry", "--config_file", "--tls_ca_file", "--proxy_address"]) {
      assert.match(await run("list", flag, "./x.ts"), /Unknown flag/);
    }
    for (const name of ["check", "dev", "new", "sidecar", "bot", "api"]) {
      assert.match(await run(name, "x.ts"), /cannot run here/);
    }
    assert.match(await run(1), /^400 /);
  });
});
