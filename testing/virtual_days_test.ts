/** Classes that are written for production, through days of virtual time. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { describe, test } from "node:test";
import { setTimeout as realSleep } from "node:timers/promises";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  Method,
  type Resource,
  Service,
  Subscribe,
  topic,
} from "../mod.ts";
import {
  allow,
  auth,
  config,
  event,
  Every,
  type Flow,
  kv,
  limit,
  lock,
  outbox,
  Workflow,
  workflows,
} from "../os/mod.ts";
import { sleep } from "../runtime/base/system/clock.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../testing.ts";

const DAY = 86_400_000;

class CountingClock extends VirtualClock {
  fired = 0;

  override step(end?: number): boolean {
    this.fired++;
    return super.step(end);
  }
}

function world(options: { readonly waitForHandlers?: boolean } = {}) {
  const clock = new CountingClock({ start: 20_000 * DAY, ...options });
  const system = createVirtualSystem({ clock });
  const memory = { ...inMemory({ isolated: true }), system, logLevel: "warn" as const };
  const seen: string[] = [];
  const note = (what: string): void =>
    void seen.push(`${what} on day ${(clock.wall() / DAY - 20_000).toFixed(3)}`);
  return { clock, platform: system.platform, memory, seen, note };
}

const noted = topic("noted", z.string());
const notes = kv("notes", z.string());
const settings = config("trials", z.object({ days: z.number().default(14) }));
const leader = lock("leader");
const database: Resource<DatabaseSync> = {
  name: "database",
  open: () => new DatabaseSync(":memory:"),
  close: (database) => database.close(),
};
const events = outbox(database);

describe("days on the virtual clock", () => {
  test("a service with every kind of part does its work on time, and idle days fire no timers", async () => {
    const { clock, platform, memory, seen, note } = world();
    @Service("trials", { uses: [notes, settings, leader, events] })
    class Trials {
      @Method({ interceptors: [allow("customer")] })
      async begin(_: void, ctx: Context) {
        const { days } = await ctx.use(settings).get();
        await ctx.use(notes).set("a", "b", { publish: event(noted, "bucket") });
        await ctx.publish(noted, "broker", { delay: days * DAY });
        ctx.use(database).exec("BEGIN");
        ctx.use(events).publish(ctx.use(database), noted, "outbox", { delay: 3 * DAY });
        ctx.use(database).exec("COMMIT");
      }

      @Subscribe(noted, { queue: "trials", durable: true, from: "first" })
      receive(what: string) {
        note(what);
      }

      @Every("0 0 1 11 *")
      report() {
        note("job");
      }

      @Workflow()
      async remind(_: void, flow: Flow) {
        await flow.sleep("trial", 10 * DAY);
        await flow.step(
          "read",
          async (ctx) => note(`${(await Array.fromAsync(ctx.read(noted))).length} read`),
        );
      }
    }
    await using service = createService(memory).handle(Trials);
    await service.start();
    await using mesh = await connect(memory);
    await using lease = await service.use(leader).acquire();
    const run = workflows<Trials>(mesh, "trials").remind("1");
    await run.start();

    // The clock runs while the token is signed and verified.
    const begun = service.use(auth).issue({ id: "ada", scopes: ["customer"] }).then((token) =>
      mesh.client<Trials>("trials", { metadata: { authorization: `Bearer ${token}` } }).begin()
    );
    await Promise.all([begun, run.result(), clock.advance(30 * DAY)]);
    assert.deepEqual(seen, [
      "bucket on day 0.000",
      "outbox on day 3.000",
      "2 read on day 10.000",
      "broker on day 14.000",
      "job on day 28.000",
    ]);
    assert.ok(clock.fired < 2_000, `${clock.fired} timers`);

    clock.fired = 0;
    await clock.advance(30 * DAY);
    assert.ok(clock.fired < 300, `${clock.fired} timers`);
    assert.equal(lease.signal.aborted, false);
    assert.equal(await mesh.use(leader).try(), undefined);
    assert.doesNotMatch(platform.stderr, /fail|lost|not ready|cannot/);
  });

  test("a node stays registered, and expires in its usual time once its renewals fail", async () => {
    const { clock, memory } = world();
    await using service = createService({ ...memory, name: "idle", registerTtl: 60_000 }).subscribe(
      "t",
      () => {},
      { everyNode: true },
    );
    await service.start();
    await using mesh = await connect(memory);
    const changes: string[] = [];
    void Array.fromAsync(mesh.registry.watch(), ({ type }) => changes.push(type));
    await clock.advance(30 * DAY);
    assert.ok(!changes.includes("delete"));
    await service.registry[Symbol.asyncDispose]();
    await clock.advance(60_000);
    assert.equal(changes.at(-1), "delete");
  });

  test("on the real clock, too, the members of a durable queue share its events", async () => {
    const options = { ...inMemory({ isolated: true }), name: "mailer", logLevel: "warn" as const };
    const first = Promise.withResolvers<unknown>();
    const second = Promise.withResolvers<unknown>();
    await using a = createService(options).subscribe(noted, first.resolve, { queue: "q", durable: true });
    await using b = createService(options).subscribe(noted, second.resolve, { queue: "q", durable: true });
    await Promise.all([a.start(), b.start()]);
    await Promise.all(["1", "2"].map((text) => a.publish(noted, text)));
    assert.deepEqual((await Promise.all([first.promise, second.promise])).sort(), ["1", "2"]);
  });

  test("a jump of the wall clock makes a job due", async () => {
    const { clock, memory, seen, note } = world();
    @Service("reports")
    class Reports {
      @Every(DAY)
      report() {
        note("job");
      }
    }
    await using service = createService(memory).handle(Reports);
    await service.start();
    await clock.advance(1_000);
    clock.jump(DAY);
    await clock.advance(DAY / 2);
    assert.deepEqual(seen, ["job on day 1.000"]);
  });

  test("with waitForHandlers, no timeout overtakes the real I/O of a subscriber, a step, a job or a check", async () => {
    const { clock, platform, memory, seen, note } = world({ waitForHandlers: true });
    const slow: Resource<void> = { name: "slow", open() {}, ready: () => realSleep(2) };
    const slowly = (what: string): Promise<void> =>
      realSleep(15).then(() => sleep(clock, 1)).then(() => note(what));
    @Service("slow", { uses: [slow] })
    class Slow {
      @Subscribe(noted, { everyNode: true })
      receive(what: string) {
        return slowly(what);
      }

      @Every(2 * DAY)
      report() {
        return slowly("job");
      }

      @Workflow()
      async work(_: void, flow: Flow) {
        await flow.step("work", () => slowly("step"));
      }
    }
    await using service = createService(memory).handle(Slow);
    await service.start();
    await service.publish(noted, "event", { delay: DAY });
    await workflows<Slow>(service, "slow").work("1").start();
    await clock.advance(3 * DAY);
    assert.deepEqual(seen, ["step on day 0.000", "event on day 1.000", "job on day 2.000"]);
    assert.equal(platform.stderr, "");
  });

  test("the clock stands still for work outside of it, also if that work fails", async () => {
    const clock = new VirtualClock({ start: 0 });
    const failed = clock.outside(realSleep(5).then(() => Promise.reject(new Error("no")))).catch(() =>
      clock.now()
    );
    await clock.advance(DAY);
    assert.equal(await failed, 0);
  });

  test("a long advance waits for any number of microtasks", async () => {
    const clock = new VirtualClock({ start: 0 });
    const times = Array.fromAsync({ length: 1_000 }, () => clock.now());
    await clock.advance(DAY);
    assert.equal((await times).at(-1), 0);
  });

  test("a durable subscriber waits for its rate, and puts an event off for days without using an attempt", async () => {
    const { clock, memory, seen, note } = world();
    const interceptors = [limit({ rate: 1_000 / DAY, by: (_, name: string) => name, shared: true })];
    await using service = createService({ ...memory, name: "hooks" }).subscribe(noted, (name, ctx) => {
      if (name === "bob" && clock.wall() < 20_005 * DAY) return { retry: 5 * DAY, counted: false };
      note(`${name}, attempt ${ctx.eventAttempt}`);
    }, { queue: "hooks", durable: true, interceptors });
    await service.start();
    for (const name of ["ada", "ada", "bob"]) await service.publish(noted, name);
    await clock.advance(30 * DAY);
    assert.deepEqual(seen, [
      "ada, attempt 1 on day 0.000",
      "ada, attempt 1 on day 1.000",
      "bob, attempt 1 on day 5.000",
    ]);
    assert.ok(clock.fired < 300, `${clock.fired} timers`);
  });

  test("a routine timer rests only in a long advance, and fires around each other timer", async () => {
    const clock = new VirtualClock({ start: 0 });
    const seconds: (number | string)[] = [];
    const poll = (): void => {
      seconds.push(clock.now() / 1_000);
      clock.after(1_000, poll, { routine: true });
    };
    poll();
    clock.after(500_000, () => seconds.push(`${clock.pending} pending`));
    await clock.advance(900_000);
    assert.deepEqual(seconds.splice(0), [0, 1, 500, "1 pending", 501, 900]);
    await clock.advance(600_000);
    assert.equal(seconds.length, 600);
  });
});
