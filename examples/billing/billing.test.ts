// The production classes on a virtual clock. TEST_SQL names a PostgreSQL server on which each test creates a database.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHmac, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http";
import type { AddressInfo } from "node:net";
import process from "node:process";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { auth, workflows } from "@muon/muon/os";
import { createVirtualSystem, inMemory, VirtualClock } from "@muon/muon/testing";
import postgres from "postgres";
import { createApp } from "./app.ts";
import { applyMigrations } from "./migrate.ts";
import type { Billing } from "./billing.ts";
import type { Hooks } from "./hooks.ts";
import { accounts, charges, mails } from "./schema.ts";
import { type Change, changed, db } from "./shared.ts";

const DAY = 86_400_000;

test("a year has a trial, twelve charges, and a mail and a webhook for each change", async () => {
  await using world = await startWorld();
  const ada = await world.customer();
  await ada.billing.start({ card: "good" });
  await world.clock.advance(390 * DAY);
  await ada.billing.start({ card: "good" }); // There is no second trial.
  await world.clock.advance(DAY);

  const payments = Array.from({ length: 12 }, (_, period) => `${14 + 30 * period} paid`);
  assert.deepEqual(world.days(), ["0 trial_started", "11 trial_will_end", ...payments, "374 ended"]);
  assert.equal(await world.db.$count(charges), 12);
  assert.equal(await world.db.$count(mails), 15);
  assert.deepEqual(await ada.billing.get(), { state: "ended", until: null });
});

test("a declined card is tried three times", async () => {
  await using world = await startWorld();
  const ada = await world.customer();
  await ada.billing.start({ card: "declined" });
  await world.clock.advance(365 * DAY);
  assert.deepEqual(world.days().slice(2), ["14 payment_failed", "15 payment_failed", "18 canceled"]);
  assert.equal(await world.db.$count(charges), 0);
});

test("only the customer can cancel, and is not charged afterwards", async () => {
  await using world = await startWorld();
  const ada = await world.customer();
  const bob = await world.customer();
  await ada.billing.start({ card: "good" });
  await assert.rejects(bob.runs.subscription(ada.id).cancel(), { status: "permission_denied" });
  await world.clock.advance(50 * DAY);
  await ada.billing.cancel();
  await world.clock.advance(365 * DAY);
  assert.deepEqual(world.days().slice(2), ["14 paid", "44 paid", "50 canceled"]);
  assert.equal(await world.db.$count(charges), 2);
});

test("a webhook is signed, and repeated for three days", async () => {
  await using world = await startWorld({ status: 503 });
  const ada = await world.customer();
  await ada.billing.start({ card: "good" });
  await world.clock.advance(10 * DAY);

  const minutes = world.received.map(({ after }) => Math.round(after / 60_000));
  assert.deepEqual(minutes, [0, 0, 5, 35, 155, 455, 1_055, 1_895, 3_095, 4_535]);
  assert.deepEqual((await ada.hooks.log()).map(({ state }) => state), ["failed"]);
  const [{ headers, body }] = world.received;
  const signature = createHmac("sha256", Buffer.from(ada.secret.replace("whsec_", ""), "base64")).update(
    `${headers["webhook-id"]}.${headers["webhook-timestamp"]}.${body}`,
  );
  assert.equal(headers["webhook-signature"], `v1,${signature.digest("base64")}`);
});

test("a customer gets five webhooks a second, and delays no other customer", async () => {
  await using world = await startWorld();
  const ada = await world.customer();
  const bob = await world.customer();
  for (const account of [...Array(30).fill(ada.id), bob.id]) {
    await world.app.publish(changed, { account, type: "paid", at: new Date() }, { key: account });
  }
  await world.clock.advance(DAY);

  const timesOf = (id: string) =>
    world.received.filter(({ account }) => account === id).map(({ after }) => after);
  assert.ok(timesOf(ada.id)[29] >= 5_000);
  assert.ok(timesOf(bob.id)[0] < timesOf(ada.id)[15]);
  assert.ok((await ada.hooks.log()).every(({ attempts }) => attempts === 1));
});

/** Starts the services with an empty database, and a server that responds to webhooks with `status`. */
async function startWorld({ status = 204 } = {}) {
  await using stack = new AsyncDisposableStack();
  const began = Date.now();
  const clock = new VirtualClock({ start: began, waitForHandlers: true });

  const received: (Omit<Change, "at"> & {
    after: number;
    headers: IncomingHttpHeaders;
    body: string;
  })[] = [];
  const receiver = stack.use(createServer(async (request, response) => {
    const body = await text(request);
    received.push({ ...JSON.parse(body), after: clock.wall() - began, headers: request.headers, body });
    response.writeHead(status, { connection: "close" }).end();
  }));
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  const host = `127.0.0.1:${(receiver.address() as AddressInfo).port}`;

  const database = stack.use(await createDatabase());
  const system = createVirtualSystem({
    clock,
    env: { MUON_SQL: database.url, BILLING_HOSTS: JSON.stringify([host]) },
  });
  const app = stack.use(createApp({ ...inMemory(), environment: true, system }));
  await app.start();
  await applyMigrations(app.use(db));

  async function customer() {
    const id = randomUUID();
    await app.use(db).insert(accounts).values({ id, mail: `${id}@example.com`, salt: "", hash: "" });
    const token = await app.use(auth).issue({ id, scopes: ["customer"] }, { ttl: 500 * DAY });
    const login = { metadata: { authorization: `Bearer ${token}` } };
    const billing = app.client<Billing>("billing", login);
    const hooks = app.client<Hooks>("hooks", login);
    const secret = await hooks.register({ url: `http://${host}/` });
    return { id, billing, hooks, secret, runs: workflows<Billing>(app, "billing", login) };
  }

  const days = () => received.map(({ after, type }) => `${Math.floor(after / DAY)} ${type}`);
  return Object.assign(stack.move(), { clock, app, db: app.use(db), received, days, customer });
}

async function createDatabase() {
  const url = new URL(
    process.env.TEST_SQL ??
      assert.fail("Set TEST_SQL to the URL of a PostgreSQL server"),
  );
  const sql = postgres(url.href);
  const name = `test_${randomUUID()}`;
  await sql`CREATE DATABASE ${sql(name)}`;
  url.pathname = name;
  return {
    url: url.href,
    async [Symbol.asyncDispose]() {
      await sql`DROP DATABASE ${sql(name)} WITH (FORCE)`;
      await sql.end();
    },
  };
}
