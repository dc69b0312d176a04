/** The incidents that `muon doctor` and the dashboard both find. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import {
  connect,
  type Context,
  createService,
  Method,
  MuonError,
  Service,
  SILENT,
  Subscribe,
} from "../../../mod.ts";
import { Every, Workflow, workflows } from "../../../os/mod.ts";
import { createVirtualSystem, VirtualClock, VirtualFiles, VirtualNetwork } from "../../../testing.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { MeshMonitor } from "../../dashboard/monitor.ts";
import { readStats } from "../../dashboard/stats.ts";
import { checkCalls } from "./check_calls.ts";
import { readCommandLine } from "../../process/command_line.ts";

/** A mesh on a virtual clock. */
async function openMesh() {
  const cleanup = new AsyncDisposableStack();
  const clock = new VirtualClock({ settle: () => setImmediate() });
  const shared = { clock, network: new VirtualNetwork(), files: new VirtualFiles(clock) };
  let pid = 0;
  const code = () => ({
    system: createVirtualSystem({ ...shared, seed: ++pid, pid }),
    broker: "memory",
    log: SILENT,
    settings: { kv: "memory:" },
  });
  const finished = async (work) => {
    let isOver = false;
    const result = work.finally(() => isOver = true);
    // The command imports modules in real time. Without the pause, a virtual minute would pass during such an import.
    while (!isOver) await Promise.all([clock.advance(10), setTimeout(2)]);
    return await result;
  };
  const mesh = cleanup.use(await connect(code()));
  return {
    clock,
    mesh,
    finished,
    async start(target, options = {}) {
      const service = createService({ ...code(), ...options }).handle(target);
      cleanup.defer(() => finished(service.stop()));
      await finished(service.start());
      return service;
    },
    doctor: (flags = "") => finished(runMuon(`doctor ${flags}`.trim(), { code: code() })),
    calls: (count, call) => finished(Promise.allSettled(Array.from({ length: count }, call))),
    /** Returns the warnings of `muon doctor`, after checking its exit code, and that a dashboard finds the same. */
    async findings(ofDashboard = {}) {
      const output = await finished(runMuon("doctor --json", { code: code() }));
      assert.doesNotMatch(output, /^exit/m);
      const warnings = JSON.parse(output).filter(({ ok }) => ok !== true);
      const { system, ...options } = code();
      await using line = await readCommandLine([], {
        flags: {},
        system,
        code: { ...options, ...ofDashboard },
      });
      const monitor = new MeshMonitor(line);
      let shown;
      monitor.listen((update) => shown = JSON.parse(update).findings ?? shown);
      await clock.advance(1_500);
      await finished(monitor[Symbol.asyncDispose]());
      const timeless = ({ what, next }) => `${what.replace(/\d+s ago/, "just now")} → ${next}`;
      return { doctor: warnings.map(timeless), dashboard: shown.map(timeless) };
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  };
}

function payments(charge) {
  @Service("payments")
  class Payments {
    @Method()
    charge(input, ctx: Context) {
      return charge(input, ctx);
    }
  }
  return Payments;
}

const fail = () => {
  throw new Error("the bank is away");
};
const charge = ({ mesh }, input?, options?) => () => mesh.call("payments", "Payments.Charge", input, options);

async function assertFinds(world, expected) {
  const { doctor, dashboard } = await world.findings();
  assert.deepEqual(dashboard, doctor);
  assert.equal(doctor.length, expected.length, doctor.join("\n"));
  for (const [at, pattern] of expected.entries()) assert.match(doctor[at], pattern);
}

test("calls that time out are found for a minute, however many have succeeded earlier", async () => {
  await using world = await openMesh();
  await world.start(payments((hangs, { signal }) => hangs && new Promise((end) => signal.onabort = end)));
  await world.calls(300, charge(world, false));
  await world.clock.advance(70_000);
  await assertFinds(world, []);
  await world.calls(2, charge(world, true, { timeout: 100 }));
  await assertFinds(world, [/^payments charge: 2 of 2 calls timed out in the last minute → muon trace$/]);
  await world.clock.advance(40_000);
  await assertFinds(world, [/2 of 2 calls timed out/]);
  await world.clock.advance(25_000);
  await assertFinds(world, []);
});

test("a rare failure among many calls is no finding, and neither is a caller that gives up", async () => {
  await using world = await openMesh();
  await world.start(
    payments((how, { signal }) =>
      how === "fail" ? fail() : how && new Promise((end) => signal.onabort = end)
    ),
  );
  await world.calls(200, charge(world));
  await world.calls(1, charge(world, "fail"));
  const leaving = new AbortController();
  world.clock.after(100, () => leaving.abort());
  await world.calls(50, charge(world, "hang", { signal: leaving.signal }));
  await assertFinds(world, []);
});

test("one bad node is named, although its failures are under 1 % of all calls", async () => {
  await using world = await openMesh();
  const good = await world.start(payments(() => {}));
  const bad = await world.start(payments(fail));
  await world.calls(400, charge(world, undefined, { address: good.address }));
  await world.calls(2, charge(world, undefined, { address: bad.address }));
  await assertFinds(world, [
    new RegExp(
      `^payments charge: 2 of 2 calls failed .* node \\w+ at ${bad.address}, and 0 of 400 elsewhere → muon logs`,
    ),
  ]);
});

test("a bad version is named, and nodes that fail alike are not", async () => {
  await using world = await openMesh();
  const old = await world.start(payments(() => {}), { version: "1.0.0" });
  for (const _ of [1, 2]) {
    const { address } = await world.start(payments(fail), { version: "2.0.0" });
    await world.calls(5, charge(world, undefined, { address }));
  }
  await assertFinds(world, [/^payments charge: 10 of 10 calls failed in the last minute → muon trace$/]);
  await world.calls(1, charge(world, undefined, { address: old.address }));
  await assertFinds(world, [/^payments charge: 10 of 11 calls failed in the last minute → muon trace$/]);
  await world.calls(9, charge(world, undefined, { address: old.address }));
  await assertFinds(world, [
    /10 of 10 calls failed .* in version 2\.0\.0, on 2 nodes, and 0 of 10 elsewhere/,
  ]);
});

test("slow calls are found, and the mistakes of callers reach the dashboard only if they are many", async () => {
  await using world = await openMesh();
  await world.start(payments((ms) => {
    if (ms === undefined) throw new MuonError("invalid_argument", "no amount");
    return new Promise<void>((end) => world.clock.after(ms, end));
  }));
  await world.calls(2, charge(world, 1_200));
  await assertFinds(world, []);
  await world.calls(1, charge(world, 1_200));
  await assertFinds(world, [/^payments charge: 3 of 3 calls took 1 s or longer/]);
  await world.clock.advance(70_000);
  await world.calls(1, charge(world));
  const { doctor, dashboard } = await world.findings();
  assert.match(doctor.join(), /1 of 1 calls failed through mistakes of their callers/);
  assert.deepEqual(dashboard, []);
  await world.calls(9, charge(world));
  await assertFinds(world, [/10 of 10 calls failed through mistakes/]);
});

test("a job is found while its last run has failed, also long after that run", async () => {
  let isBroken = true;
  @Service("reports")
  class Reports {
    @Every(600_000)
    send() {
      if (isBroken) fail();
    }
  }
  await using world = await openMesh();
  await world.start(Reports);
  await world.clock.advance(600_000);
  await world.clock.advance(120_000);
  await assertFinds(world, [
    /^reports send: the job's last run failed with internal, .* muon job reports send$/,
  ]);
  isBroken = false;
  await world.clock.advance(600_000);
  await assertFinds(world, []);
});

test("a job whose run hangs is found when its next time is a minute late", async () => {
  const hanging = Promise.withResolvers();
  @Service("reports")
  class Reports {
    @Every(600_000, { timeout: Infinity })
    send() {
      return hanging.promise;
    }
  }
  await using world = await openMesh();
  using _ = { [Symbol.dispose]: hanging.resolve };
  await world.start(Reports);
  await world.clock.advance(600_000 - world.clock.wall() % 600_000);
  await world.clock.advance(630_000);
  await assertFinds(world, []);
  await world.clock.advance(100_000);
  await assertFinds(world, [/^reports send: the job has been due for 2m.*, and its last run has not ended/]);
  hanging.resolve();
  await world.clock.advance(5_000);
  await assertFinds(world, []);
});

test("doctor shows the last error of a method and of a job, and prefers a fault to a caller's mistake", async () => {
  @Service("reports")
  class Reports {
    @Every(600_000)
    send() {
      throw new Error("the printer is away");
    }
  }
  await using world = await openMesh();
  await world.start(Reports);
  await world.start(payments((isWrong) => {
    if (isWrong) throw new MuonError("invalid_argument", "no such card");
    fail();
  }));
  await world.clock.advance(600_000);
  await world.calls(2, charge(world, false));
  await world.calls(1, charge(world, true));
  assert.match(
    await world.doctor(),
    /calls failed in the last minute\n {4}→ muon trace\n {4}cause: the bank is away/,
  );
  assert.deepEqual(JSON.parse(await world.doctor("--json")).flatMap(({ cause }) => cause ?? []), [
    "the bank is away",
    "the printer is away",
  ]);
});

test("doctor names the different errors of a method, the latest first", async () => {
  await using world = await openMesh();
  await world.start(payments((isLate) => {
    if (isLate) throw new Error("the vault is shut");
    fail();
  }));
  await world.calls(2, charge(world, false));
  await world.clock.advance(1_000);
  await world.calls(2, charge(world, true));
  assert.match(await world.doctor(), /cause: the vault is shut; the bank is away\n/);
});

test("the last run of a job is found after its node has stopped, and is forgotten after a run on another node", async () => {
  const reports = (run) => {
    @Service("reports")
    class Reports {
      @Every(600_000)
      send() {
        run();
      }
    }
    return Reports;
  };
  await using world = await openMesh();
  const first = await world.start(reports(fail));
  await world.clock.advance(600_000);
  await world.finished(first.stop());
  await world.start(reports(() => {}));
  await assertFinds(world, [/^reports send: the job's last run failed/]);
  await world.clock.advance(600_000);
  await assertFinds(world, []);
});

test("neither doctor nor the dashboard asks a resource of the program for its report", async () => {
  let reports = 0;
  const database = { name: "database", open: () => ({}), report: () => (reports++, []) };
  @Service("reports", { uses: [database] })
  class Reports {
    @Every(600_000)
    send() {}
  }
  await using world = await openMesh();
  await world.start(Reports);
  await assertFinds(world, []);
  assert.equal(reports, 0);
});

test("an open dashboard does not make the nodes run their checks", async () => {
  await using world = await openMesh();
  await world.start(payments(() => {}));
  const asked = [];
  const noting = (next) => (call) => (asked.push(call.endpoint), next(call));
  await world.findings({ callInterceptors: [noting] });
  assert.ok(asked.includes("Debug.Health"));
  assert.ok(!asked.includes("Debug.Ready"));
});

test("a node that counts only since its start is reported, but not blamed beside one that counts a minute", () => {
  const answer = (id, stats) => ({
    record: { name: "payments", version: id, endpoints: [] },
    node: { id, address: id },
    value: readStats(stats),
  });
  const answers = [
    answer("old", { endpoints: { Charge: { requests: 40, errors: 20 } } }),
    answer("new", { recent: { calls: [{ endpoint: "Charge", requests: 60 }] } }),
  ];
  assert.deepEqual(checkCalls({ answers }).map(({ what }) => what), [
    "payments Charge: 20 of 100 calls failed",
  ]);
  const earlier = new Map([["old", answers[0].value]]);
  assert.deepEqual(checkCalls({ answers, watching: { earlier } }), []);
});

test("a subscription whose handler fails is found", async () => {
  @Service("mailer")
  class Mailer {
    @Subscribe("placed", { everyNode: true })
    placed() {
      fail();
    }
  }
  await using world = await openMesh();
  const mailer = await world.start(Mailer);
  await world.finished(mailer.publish("placed", {}));
  await world.clock.advance(10);
  const { doctor, dashboard } = await world.findings();
  for (const [first] of [doctor, dashboard]) {
    assert.match(first, /^mailer on placed: (\d) of \1 deliveries failed/);
  }
});

test("a service without a node is found by the calls that fail", async () => {
  await using world = await openMesh();
  const caller = await world.start(payments(() => {}));
  await world.calls(1, () => caller.call("bank", "Bank.Pay", {}));
  const { doctor } = await world.findings();
  assert.deepEqual(doctor, [
    "bank has no node, and calls of payments to it have failed → start it, or compare the names: muon list",
  ]);
});

test("an older run that has failed once hides no run that keeps failing", async () => {
  @Service("orders")
  class Orders {
    @Workflow({ perAccount: false })
    async checkout(backoff, flow) {
      await flow.step("charge", () => Promise.reject(new Error("closed")), {
        retry: { backoff, maxBackoff: backoff },
      });
    }
  }
  await using world = await openMesh();
  await world.start(Orders);
  for (const backoff of [3_600_000, 1_000]) {
    await world.finished(workflows(world.mesh, "orders").checkout(String(backoff)).start(backoff));
    await world.clock.advance(5_000);
  }
  assert.match(await world.doctor(), /at least 2 runs; the step "charge" has failed .*\n.* checkout 1000\n/);
});

for (const [name, timeOfAttempt] of [["between its attempts", 0], ["during an attempt", 20_000]]) {
  test(`a step that is retried is found ${name}, with its error`, async () => {
    let isDown = true;
    let attempts = 0;
    await using world = await openMesh();
    @Service("orders")
    class Orders {
      @Workflow({ perAccount: false })
      async checkout(_, flow) {
        await flow.step("charge", async () => {
          if (++attempts > 3) await new Promise((resolve) => world.clock.after(timeOfAttempt, resolve));
          if (isDown) throw new MuonError("unavailable", "the bank is closed");
        }, { retry: { backoff: 10_000, maxBackoff: 10_000 } });
        await flow.sleep("cool off", 3_600_000);
      }
    }
    await world.start(Orders);
    await world.finished(workflows(world.mesh, "orders").checkout("7").start());
    await world.clock.advance(100);
    assert.deepEqual((await world.findings()).doctor, [], "one failure is no warning");
    assert.match(await world.doctor(), /✓ orders checkout retries a step in 1 run/);

    while (attempts < 4) await world.clock.advance(1_000);
    const { doctor, dashboard } = await world.findings();
    for (const [first] of [doctor, dashboard]) {
      assert.match(
        first,
        /^orders checkout retries a step in 1 run; the step "charge" has failed [34] times/,
      );
    }
    assert.match(await world.doctor(), /muon workflows show orders checkout 7\n.*the bank is closed/);

    isDown = false;
    await world.clock.advance(60_000);
    assert.doesNotMatch(await world.doctor(), /retries/);
  });
}
