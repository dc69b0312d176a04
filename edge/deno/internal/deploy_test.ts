// test: once
// test: very heavy
// test: posix
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { send, spawnInstance } from "../../../tests/support/deno_deploy.ts";
import { freePorts } from "../../../tools/servers/server.ts";
import { defineWeb } from "../../../web/site/mod.ts";
import { denoDeploy } from "../mod.ts";

const folder = await mkdtemp(join(tmpdir(), "muon-deploy-"));
after(() => rm(folder, { recursive: true, force: true }));

const spawn = (env = {}, flags = ["--unstable-kv", "--unstable-cron"]) =>
  spawnInstance("tests/fixtures/edge/on_deploy.ts", { env, flags });

test("on the embedded defaults, events arrive, a stop finishes work, and data outlives the process", async () => {
  for (const orders of [1, 2]) {
    await using shop = await spawn();
    await shop.started();
    assert.deepEqual(await shop.send("POST /orders"), { status: 200, body: orders });
    await shop.ready(/got the event/);
    await shop.sleep();
    assert.match(shop.stdout, /mailed/);
    assert.doesNotMatch(shop.stderr, /warn|error/);
  }
});

test("the site is the only listener, whatever the variables say", async () => {
  const [port] = await freePorts(1);
  await using shop = await spawn({ MUON_TRANSPORT: "ws", MUON_SERVER_ADDRESS: `127.0.0.1:${port}` });
  await shop.started();
  for (const route of ["POST /shop.Shop/Inner", "POST /shop.Debug/Health", "GET /metrics"]) {
    assert.equal((await shop.send(route, route.startsWith("POST") ? { body: {} } : {})).status, 404, route);
  }
  await assert.rejects(send({ port }, "GET /healthz"), { code: "ECONNREFUSED" });
  const foreign = await shop.send("POST /orders", { headers: { host: "other.example" } });
  assert.equal(foreign.status, 403, "only the platform vouches for a host");
});

test("the platform's address may be a socket without a host", async () => {
  for (const [name, prefix] of [["only", ""], ["second", "duplicate,"]]) {
    const socketPath = join(folder, name);
    await using shop = await spawn({ DENO_SERVE_ADDRESS: `${prefix}unix:${socketPath}` });
    await shop.started();
    assert.equal((await send({ socketPath }, "POST /orders")).status, 200);
    await shop.sleep();
  }
});

test("an event that a newer version may read is no dead letter at once", async () => {
  await using shop = await spawn({ MUON_BROKER: "memory" });
  await shop.started();
  await shop.send("POST /newer");
  await shop.ready(/event left to another version/);
});

test("work that never ends does not make the platform kill the process", async () => {
  for (
    const [ENTRY, line] of [["deploy", /stopped before everything was finished/], [
      "slowStop",
      /within the 5 s/,
    ]]
  ) {
    await using shop = await spawn({ ENTRY });
    await shop.started();
    await shop.send("POST /stuck");
    assert.notEqual(await shop.stop("SIGINT"), null);
    assert.match(shop.stderr, line);
  }
});

test("on the platform, the start refuses to keep data on the disk, or to sleep without a cron job", async () => {
  for (
    const [env, message] of [
      [{ MUON_KV: "memory:" }, /Assign a PostgreSQL database/],
      [{ MUON_KV: "memory:,counts=sqlite:", MUON_BROKER: "memory" }, /Assign a PostgreSQL database/],
      [{ MUON_KV: "memory:", MUON_DB: "sqlite:", MUON_BROKER: "memory" }, /Assign a PostgreSQL database/],
      [{ MUON_KV: "counts=memory:", MUON_BROKER: "memory" }, /Assign a PostgreSQL database/],
      [{ MUON_KV: "memory:", MUON_BROKER: "memory" }, /need Deno\.cron/],
    ]
  ) {
    await using shop = await spawn({ DENO_DEPLOY: "true", ...env }, []);
    await shop.ready(message);
    assert.equal(await shop.exited, 1);
  }
});

test("the option cron sets the schedule of the cron job", async () => {
  await using shop = await spawn({ ENTRY: "hourly" }, ["--preload=./tests/fixtures/edge/manual_cron.ts"]);
  await shop.ready(/cron muon: 0 \* \* \* \*/);
  await shop.started();
  assert.doesNotMatch(shop.stderr, /warn|error/);
  for (const cron of ["", "hourly", "0 0 * * * *", 60]) {
    await assert.rejects(
      denoDeploy([], { web: defineWeb(), cron }),
      /cron must be a schedule of five fields/,
    );
  }
});

test("what needs a second port fails the start", async () => {
  await using shop = await spawn({ ENTRY: "ownRoutes" });
  await shop.ready(/The site is the only listener/);
  await assert.rejects(denoDeploy([]), /needs a site/);
  await assert.rejects(denoDeploy([], { web: defineWeb(), transport: "ws" }), /no transport/);
});

test("run fails only if its inner port gets the platform's address", async () => {
  const [port] = await freePorts(1);
  for (const env of [{ DENO_SERVE_ADDRESS: "" }, { ENTRY: "runWithSite" }]) {
    await using shop = await spawn({ ENTRY: "run", ...env });
    await shop.started();
  }
  const addresses = [`tcp:127.0.0.1:${port}`, `unix:${join(folder, "inner")}`];
  for (const env of [{}, ...addresses.map((address) => ({ DENO_SERVE_ADDRESS: address }))]) {
    await using shop = await spawn({ ENTRY: "run", ...env });
    await shop.ready(/DENO_SERVE_ADDRESS.*denoDeploy/);
    assert.equal(await shop.exited, 1);
  }
});

test("the refusals of deno name denoDeploy", async () => {
  for (const ENTRY of ["denoWithPublisher", "denoWithEvents", "denoWithWorkflow"]) {
    await using shop = await spawn({ ENTRY, MUON_REGISTRY: `denokv:${join(folder, "kv.db")}` });
    await shop.ready(/replace deno with denoDeploy/);
  }
});
