/** When a member begins and ends its pulls. Pub/Sub counts an attempt also for a response that nobody reads. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { PubSubConsumer } from "./member.ts";

/** After about this time, Google's service responds to a pull that has found nothing. */
const SERVER_WAIT = 20_000;

const delivery = (messageId) => ({
  ackId: messageId,
  deliveryAttempt: 1,
  message: {
    messageId,
    data: new Uint8Array(),
    attributes: {},
    orderingKey: "",
    publishTime: { seconds: "0", nanos: 0 },
  },
});

/** Creates a member. `server.pulls` has the pulls that wait for a response. */
function setUp() {
  const clock = new VirtualClock();
  const server = { pulls: new Set(), redriven: [], isSilent: false };
  const link = {
    pullPresent: () => Promise.resolve([]),
    pull(id, _count, { wait, signal }) {
      if (id === "redrive") {
        return server.isSilent
          ? Promise.reject(new Error("silent"))
          : Promise.resolve(server.redriven.splice(0));
      }
      const pull = Promise.withResolvers();
      server.pulls.add(pull);
      clock.after(wait, () => pull.resolve([]));
      signal.addEventListener("abort", () => pull.resolve([]));
      return pull.promise.finally(() => server.pulls.delete(pull));
    },
  };
  const member = new PubSubConsumer(link, {
    topic: "orders",
    queue: "billing",
    id: "billing",
    redrive: "redrive",
    lease: 10_000,
    letters: { inspect: () => Promise.resolve() },
    system: { clock },
    log: SILENT,
  });
  const stopping = new AbortController();
  const taken = [];
  const takeOnce = async () =>
    taken.push(...(await member.take(1, stopping.signal)).map(({ message }) => message.id));
  const takeUntilEvent = async () => {
    while (taken.length === 0 && !stopping.signal.aborted) await takeOnce();
  };
  return { clock, server, member, stopping, taken, takeOnce, takeUntilEvent };
}

test("a pull stays open for longer than the server waits, so a late response is read", async () => {
  const { clock, server, taken, takeUntilEvent } = setUp();
  void takeUntilEvent();
  await clock.advance(1);
  const [first] = server.pulls;
  await clock.advance(SERVER_WAIT + 1_000);
  assert.equal(server.pulls.size, 1);
  first.resolve([delivery("late")]);
  await clock.advance(1);
  assert.deepEqual(taken, ["late"]);
});

test("a new pull follows a response without events", async () => {
  const { clock, server, takeOnce } = setUp();
  for (let round = 0; round < 2; round++) {
    const taking = takeOnce();
    await clock.advance(1);
    assert.equal(server.pulls.size, 1);
    for (const { resolve } of server.pulls) resolve([]);
    await taking;
  }
});

test("a dead letter that is sent again does not wait for the open pull", async () => {
  const { clock, server, taken, takeUntilEvent } = setUp();
  void takeUntilEvent();
  await clock.advance(1);
  server.redriven.push(delivery("again"));
  await clock.advance(5_000);
  assert.deepEqual(taken, ["again"]);
});

test("an error that arrives between two takes is reported once, and a new pull follows", async () => {
  const { clock, server, takeOnce } = setUp();
  await Promise.all([takeOnce(), clock.advance(5_001)]);
  assert.equal(server.pulls.size, 1);
  for (const { reject } of server.pulls) reject(new Error("denied"));
  await clock.advance(1);
  await assert.rejects(takeOnce(), /denied/);
  await Promise.all([takeOnce(), clock.advance(5_001)]);
  assert.equal(server.pulls.size, 1);
});

for (
  const [when, end] of Object.entries({
    "the subscription stops": ({ stopping }) => stopping.abort(),
    "the member retires": ({ member }) => member.retire(),
    "the member leaves": ({ member }) => member.leave(),
    "the server is silent": ({ server, takeOnce }) => {
      server.isSilent = true;
      return assert.rejects(takeOnce(), /silent/);
    },
    "the subscription stops while the member asks for dead letters": ({ stopping, takeOnce }) =>
      Promise.all([takeOnce(), stopping.abort()]),
  })
) {
  test(`no pull stays open when ${when}`, async () => {
    const running = setUp();
    const { clock, server, takeOnce } = running;
    await Promise.all([takeOnce(), clock.advance(5_001)]);
    assert.equal(server.pulls.size, 1);
    await end(running);
    await clock.advance(1);
    assert.equal(server.pulls.size, 0);
  });
}

test("no pull begins when the subscription stops during the first request for dead letters", async () => {
  const { clock, server, stopping, takeOnce } = setUp();
  await Promise.all([takeOnce(), stopping.abort(), clock.advance(1)]);
  assert.equal(server.pulls.size, 0);
});

test("a member pulls although retries with keys are due, and gives new events every second delivery", async () => {
  const { clock, server, member } = setUp();
  const { signal } = new AbortController();
  const keyed = (id) => ({ ...delivery(id), message: { ...delivery(id).message, orderingKey: id } });
  const take = async () => (await member.take(1, signal))[0].message.id;
  server.redriven.push(...["a", "b", "c", "d"].map(keyed));
  for (const reserved of await member.take(4, signal)) await reserved.retry(10);
  await clock.advance(10);

  assert.equal(await take(), "a");
  await clock.advance(1);
  assert.equal(server.pulls.size, 1);
  for (const pull of server.pulls) pull.resolve(["new1", "new2"].map(delivery));
  await clock.advance(1);
  assert.deepEqual([await take(), await take(), await take(), await take()], ["new1", "b", "new2", "c"]);
});

test("a member holds due retries back until the subscription has a slot for them", async () => {
  const { clock, server, member } = setUp();
  const { signal } = new AbortController();
  const keyed = (id) => ({ ...delivery(id), message: { ...delivery(id).message, orderingKey: id } });
  server.redriven.push(...["a", "b", "c"].map(keyed));
  for (const reserved of await member.take(3, signal)) await reserved.retry(10);
  await clock.advance(10);

  member.retryShare.capacity = 0;
  let taken;
  void member.take(3, signal).then((events) => taken = events.map(({ message }) => message.id));
  await clock.advance(1);
  assert.equal(taken, undefined);
  member.retryShare.capacity = 2;
  await clock.advance(1);
  assert.deepEqual(taken, ["a", "b"]);
});
