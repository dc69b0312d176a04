// test: once
/** Whole programs on workerd: on miniflare, and with the built package under wrangler, which npm installs. */
// test: posix
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { OBJECTS, objectsOf, queues, startWorkers } from "../support/miniflare.ts";
import { Project } from "../support/project.ts";
import { bookAt } from "../support/tickets.ts";
import { offline } from "../support/wrangler.ts";

const JSON_TYPE = { "content-type": "application/json" };
const READY = /Ready on (http:\S+)/;
const DEV =
  "../hello/node_modules/.bin/wrangler dev --ip 127.0.0.1 --port 0 --inspector-ip 127.0.0.1 --inspector-port 0";

test("examples/tickets books with a login, reminds without a request, and keeps its users", async () => {
  const state = await mkdtemp(join(tmpdir(), "muon-tickets-"));
  await using stack = new AsyncDisposableStack();
  stack.defer(() => rm(state, { recursive: true, force: true }));
  const main = "examples/tickets/worker.ts";
  const worker = {
    name: "tickets",
    main,
    compatibilityFlags: ["nodejs_compat"],
    ...OBJECTS,
    ...queues("events"),
  };
  {
    await using tickets = await startWorkers([worker], state);
    await bookAt(tickets.url);
    await tickets.printed(/MAIL ada: booked A1[^]*MAIL ada: reminder A1/);
    const charge = await fetch(`${tickets.url}/payments.Payments/Refund`, {
      method: "POST",
      headers: JSON_TYPE,
      body: '"a"',
    });
    assert.equal(charge.status, 403);
    assert.doesNotMatch(tickets.output(), / error /);
  }
  const { url } = stack.use(await startWorkers([worker], state));
  const body = JSON.stringify({ user: "ada", password: "12345678" });
  assert.equal((await fetch(`${url}/login`, { method: "POST", headers: JSON_TYPE, body })).status, 200);
});

const SHOP = { name: "shop", main: "tests/fixtures/cloudflare/shop.ts", ...OBJECTS, ...queues("events") };

test("a cron trigger starts the jobs of a Worker that gets no request", async () => {
  await using workers = await startWorkers([SHOP]);
  assert.equal((await fetch(`${workers.url}/cdn-cgi/local/scheduled`)).status, 200);
  await workers.printed(/tick[^]*tick/);
});

test("Workers that share a store run a job once for each time", async () => {
  const twin = {
    ...SHOP,
    name: "twin",
    ...queues("twin-events"),
    env: { SHARED: objectsOf("shop"), MUON_SERVICE_MAILER: { type: "worker", worker: "shop" } },
    variables: { MUON_KV: "cloudflare:SHARED" },
  };
  await using workers = await startWorkers([twin, SHOP]);
  // This fails, but it reaches both.
  await fetch(`${workers.url}/shop.Shop/Call`, { method: "POST", headers: JSON_TYPE, body: '"mailer"' });
  await workers.printed(/(tick[^]*){6}/);
  const ticks = workers.output().match(/tick \d+/g)!;
  assert.equal(new Set(ticks).size, ticks.length);
});

test("a binding to the wrong class fails the first request", async () => {
  const mailer = { ...SHOP, name: "mailer", main: "tests/fixtures/cloudflare/mailer.ts", ...queues("mail") };
  for (
    const [options, message] of [
      [{ exports: { MuonObject: { type: "durable-object", storage: "legacy-kv" } } }, /new_sqlite_classes/],
      [{ exports: {}, env: { MUON: objectsOf("mailer") } }, /without script_name/],
    ] as const
  ) {
    await using workers = await startWorkers([{ ...SHOP, ...options }, mailer]);
    assert.match(await (await fetch(`${workers.url}/healthz`)).text(), message);
  }
});

test("muon new --edge makes a project that wrangler runs, and so it does the tickets", async () => {
  await using project = await Project.of("tickets");
  await project.link(["zod", "jose"]);
  const hello = { cwd: join(project.parent, "hello"), env: offline(project) };
  await project.sh("node app/node_modules/@muon/muon/dist/bin/muon.mjs new hello --edge", {
    cwd: project.parent,
  });
  const output = await project.sh(
    "npm install && npm run check && npm test && deno test -A && npm run deploy -- --dry-run",
    hello,
  );
  assert.match(output, /env\.MUON_QUEUE/);
  await using stack = new AsyncDisposableStack();
  // If wrangler is killed, its processes stay.
  const start = (cwd: string) =>
    stack.adopt(project.start(DEV, { ...hello, cwd }), async (dev) => void await dev.stop());
  const [, url] = await start(hello.cwd).ready(READY);
  assert.deepEqual(await (await fetch(`${url}/hello/John`)).json(), { greeting: "Hello John" });
  const call = { method: "POST", headers: JSON_TYPE, body: '{"name":"John"}' };
  assert.equal((await fetch(`${url}/hello.Hello/Hello`, call)).status, 404);

  const tickets = start(project.folder);
  await bookAt((await tickets.ready(READY))[1]!);
  await tickets.ready(/MAIL ada: reminder A1/);
});
