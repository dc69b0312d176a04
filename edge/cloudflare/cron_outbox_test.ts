/** A cron trigger publishes what is due in an SQL outbox, which has no alarm. */
// test: heavy
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { Method, Service } from "../mod.ts";
import { PlayedCloudflare } from "../../tests/support/fakes/played_cloudflare.ts";
import { outbox } from "../../os/mod.ts";

const MINUTE = 60_000;

async function shopWith(lane, timers) {
  const parts = new DisposableStack();
  const database = parts.adopt(new DatabaseSync(":memory:"), (opened) => opened.close());
  const state = { isAway: false, othersOpened: 0 };
  const sql = { name: "sql", open: () => state.isAway ? assert.fail("is away") : database, close() {} };
  const other = { name: "other", open: () => state.othersOpened++ };
  const events = outbox(sql, { lane });

  @Service("shop", { uses: [other, events] })
  class Shop {
    @Method()
    remind(_, ctx) {
      const opened = ctx.use(events);
      database.exec("BEGIN IMMEDIATE");
      for (let n = 0; n < timers; n++) opened.publish(database, "due", n, { delay: MINUTE });
      database.exec("COMMIT");
    }
  }

  const played = parts.use(new PlayedCloudflare(Shop));
  await played.call("Remind");
  await played.clock.advance(2 * MINUTE);
  assert.equal(played.other.taken, 0);
  const trigger = () =>
    Promise.all([played.app.scheduled({}, played.environment), played.clock.advance(MINUTE)]);
  return Object.assign(parts, { played, state, trigger });
}

for (const lane of ["common", "service"]) {
  test(`one trigger publishes a slow backlog in the lane ${lane}, and opens nothing else`, async () => {
    using shop = await shopWith(lane, 300);
    const { other, clock } = shop.played;
    other.slowness = { then: (resolve) => clock.after(100, resolve) };
    await shop.trigger();
    assert.deepEqual([other.taken, shop.state.othersOpened], [300, 1]);
  });
}

test("a trigger ends after five minutes, and the next trigger goes on", async () => {
  using shop = await shopWith("service", 600);
  const { app, environment, other, clock } = shop.played;
  other.slowness = { then: (resolve) => clock.after(1_000, resolve) };
  let hasEnded = false;
  app.scheduled({}, environment).then(() => hasEnded = true);
  await clock.advance(4.5 * MINUTE);
  assert.equal(hasEnded, false);
  await clock.advance(MINUTE);
  assert.ok(hasEnded && other.taken < 600, `${other.taken} events`);
  other.slowness = undefined;
  await clock.advance(MINUTE);
  await shop.trigger();
  assert.ok(other.taken >= 600, `${other.taken} events`);
});

test("a trigger only logs a failure, and the next trigger publishes the event", async () => {
  using shop = await shopWith("service", 1);
  const { played, state } = shop;
  state.isAway = true;
  await shop.trigger();
  assert.equal(played.logged(/cannot open an outbox/), 1);
  state.isAway = false;
  played.other.isFull = true;
  await shop.trigger();
  assert.ok(played.logged(/wait/) > 0);
  played.other.isFull = false;
  await shop.trigger();
  assert.equal(played.other.taken, 1);
});

test("a trigger passes over a copy of an outbox that opens another value", async () => {
  const { ready: _ready, close: _close, bind: _bind, ...declared } = outbox({ name: "sql", open() {} });
  @Service("shop", { uses: [{ ...declared, open: () => ({}) }] })
  class Shop {
    @Method()
    ping() {}
  }
  using played = new PlayedCloudflare(Shop);
  await played.app.scheduled({}, played.environment);
  assert.equal(played.logged(/cannot open an outbox/), 0);
});
