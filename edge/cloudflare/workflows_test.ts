// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { edge } from "../mod.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";
import { shopWith } from "../../tests/support/worlds/workflow_world.ts";
import { WorkflowKeys } from "../../os/workflow/store/keys.ts";
import { cloudflare } from "./mod.ts";
import { WorkflowAlarms } from "./internal/workflow_alarms.ts";

const TRIALS = {
  name: "trials",
  main: "tests/fixtures/cloudflare/trials.ts",
  ...OBJECTS,
  ...queues("events"),
};

const PAID_VIEW = '{"phase":"paid","since":"1970-01-01T00:00:00.000Z"}';

async function call({ url }, request, input = {}) {
  const [method, path] = request.split(" ");
  const body = method === "GET" ? undefined : JSON.stringify(input);
  const response = await fetch(url + path, { method, body, headers: { "content-type": "application/json" } });
  return `${response.status} ${await response.text()}`.trim();
}

test("runs survive a restart of workerd: in a step, in a sleep and in a wait", async () => {
  const state = await mkdtemp(join(tmpdir(), "muon-trials-"));
  await using _removal = { [Symbol.asyncDispose]: () => rm(state, { recursive: true, force: true }) };
  let interrupted;
  {
    await using first = await startWorkers([{ ...TRIALS, variables: { HANG: "1" } }], state);
    for (const [id, ms] of [["waiting", 0], ["asked", 0], ["sleeping", 2_500], ["working", 0]]) {
      assert.equal(await call(first, `PUT /trials/${id}`, ms), "204");
      await first.printed(new RegExp(`STEP ${id} welcome`));
      if (id === "waiting" || id === "asked") continue;
      assert.equal(await call(first, `POST /payments/${id}`), "204");
    }
    await first.printed(/STEP working charge \w{64}/);
    [interrupted] = /STEP working charge \w{64}/.exec(first.output());
    assert.match(await call(first, "POST /trials.Trials/TrialResume", { id: "waiting" }), /^403/);
  }
  await using second = await startWorkers([TRIALS], state);
  assert.equal(await call(second, "POST /trials/asked/paid", 900), `200 ${PAID_VIEW}`);
  assert.equal(await call(second, "DELETE /trials/waiting"), "204");
  for (const step of [interrupted, "STEP sleeping charge", "STEP waiting goodbye"]) {
    await second.printed(new RegExp(step));
  }
  for (const id of ["working", "sleeping", "asked"]) {
    assert.equal(await call(second, `GET /trials/${id}`), '200 {"state":"done","output":900}');
  }
  assert.match(await call(second, "GET /trials/waiting"), /was canceled/);
  assert.match(await call(second, "GET /trials/working/status"), new RegExp(`"view":${PAID_VIEW}`));
  assert.doesNotMatch(second.output(), /welcome| error | warn /);
  assert.match(await call(second, "POST /trials/working/paid", 1), /^400 .*failed_precondition/);
});

test("runs restart, wake their children, are woken by them, and cancel them", async () => {
  await using worker = await startWorkers([{
    ...TRIALS,
    name: "renewals",
    main: "tests/fixtures/cloudflare/renewals.ts",
  }]);
  for (const [id, renewals] of [["ada", [1, 20, 0]], ["bob", [60_000]]]) {
    assert.equal(await call(worker, `PUT /plans/${id}`, 0), "204");
    for (const data of renewals) assert.equal(await call(worker, `POST /plans/${id}/renewed`, data), "204");
  }
  assert.equal(await call(worker, "GET /plans/ada"), '200 {"state":"done","output":21}');
  await worker.printed(/STEP charge 60000/);
  await call(worker, "DELETE /plans/bob");
  assert.match(await call(worker, "GET /plans/bob"), /was canceled/);
  await worker.printed(/STEP refund 60000/);
  assert.doesNotMatch(worker.output(), / error | warn /);
});

test("a parent and its child in another service work, or say which binding is missing", async () => {
  const state = await mkdtemp(join(tmpdir(), "muon-journeys-"));
  await using _removal = { [Symbol.asyncDispose]: () => rm(state, { recursive: true, force: true }) };
  const token = "the token of the operator";
  const bindingTo = (worker) => ({ type: "worker", worker, exportName: "internal" });
  const workerOf = (name, file, env) => ({
    name,
    main: `tests/fixtures/cloudflare/${file}.ts`,
    ...OBJECTS,
    ...queues(name),
    variables: { MUON_OPERATOR_TOKEN: token },
    env,
  });
  const ask = async ({ url }, query, method = "GET") => {
    const how = { method, headers: { authorization: `Bearer ${token}` } };
    return await (await fetch(`${url}/.muon/workflows?service=agency&workflow=journey&${query}`, how)).json();
  };
  const blockedReasonOf = async (workers, id) => {
    await until(async () => (await ask(workers, `id=${id}`)).state === "blocked", { state: workers.output });
    return (await ask(workers, `id=${id}`)).reason;
  };
  {
    await using workers = await startWorkers([
      workerOf("agency", "journeys", {
        MUON_SERVICE_FAR: bindingTo("far"),
        MUON_SERVICE_MUTE: bindingTo("mute"),
      }),
      workerOf("far", "airlines", { MUON_SERVICE_AGENCY: bindingTo("agency") }),
      workerOf("mute", "airlines"),
    ], state);
    for (const airline of ["near", "far"]) {
      await call(workers, `PUT /journeys/${airline}`, { airline, ms: 300 });
      await workers.printed(new RegExp(`STEP ${airline} book seat`));
      assert.equal(
        await call(workers, `GET /journeys/${airline}`),
        `200 {"state":"done","output":"${airline}"}`,
      );

      const id = `canceled-${airline}`;
      await call(workers, `PUT /journeys/${id}`, { airline, ms: 600_000 });
      await workers.printed(new RegExp(`STEP ${id} book seat`));
      await call(workers, `DELETE /journeys/${id}`);
      await workers.printed(new RegExp(`STEP ${id} refund seat[^]*STEP ${id} refund hotel`));
    }
    await call(workers, "PUT /journeys/stranded", { airline: "far", ms: 600_000 });
    await until(async () => (await ask(workers, "id=stranded")).state === "waiting");
    assert.doesNotMatch(workers.output(), / error | warn /);

    await call(workers, "PUT /journeys/mute", { airline: "mute", ms: 300 });
    await workers.printed(/cannot tell the parent .*MUON_SERVICE_AGENCY/);
    assert.equal((await ask(workers, "id=mute")).state, "waiting");
  }
  await using alone = await startWorkers([workerOf("agency", "journeys")], state);
  await call(alone, "PUT /journeys/unbound", { airline: "far", ms: 0 });
  assert.match(
    await blockedReasonOf(alone, "unbound"),
    /^Cannot begin .* Add to wrangler.jsonc: .*MUON_SERVICE_FAR/,
  );
  await call(alone, "DELETE /journeys/stranded");
  assert.match(await blockedReasonOf(alone, "stranded"), /^Cannot cancel .*MUON_SERVICE_FAR.* --force$/);
  await ask(alone, "id=stranded&action=cancel&force=true", "POST");
  await alone.printed(/STEP stranded refund hotel/);
  assert.match(await call(alone, "GET /journeys/stranded"), /was canceled/);
});

test("an operator with the token sees, exports, cancels and deletes the runs of a Worker", async () => {
  const token = "the token of the operator";
  await using worker = await startWorkers([{ ...TRIALS, variables: { MUON_OPERATOR_TOKEN: token } }]);
  const ask = async (query, method = "GET") => {
    const headers = { authorization: `Bearer ${token}` };
    return await (await fetch(`${worker.url}/.muon/workflows${query}`, { method, headers })).json();
  };
  const trial = "?service=trials&workflow=trial";
  await call(worker, "PUT /trials/ada", 0);
  await worker.printed(/STEP ada welcome/);
  assert.match(await call(worker, "GET /.muon/workflows"), /^403/);
  assert.match(await call(worker, `POST /.muon/workflows${trial}&id=ada&action=cancel`), /^403/);
  assert.deepEqual((await ask("")).map(({ workflow, blocked }) => [workflow, blocked]), [["trial", 0]]);
  assert.equal((await ask(`${trial}&prefix=a&limit=1`)).runs[0].id, "ada");
  assert.equal((await ask(`${trial}&id=ada&action=export`)).facts[0].kind, "start");
  assert.match((await ask(`${trial}&id=ada&action=cancel`)).message, /needs POST/);
  assert.match((await ask("?workflow=trial")).message, /Name a workflow/);
  await ask(`${trial}&id=ada&action=cancel`, "POST");
  assert.match(await call(worker, "GET /trials/ada"), /was canceled/);
  assert.equal((await ask(`${trial}&id=ada`)).tasks.at(-1).type, "undo");
  assert.equal((await ask(`${trial}&id=ada&action=delete`, "POST")).code, "failed_precondition");
  await ask(`${trial}&id=ada&action=delete&force=true`, "POST");
  assert.equal((await ask(`${trial}&id=ada`)).code, "not_found");
});

test("an operator pauses a Worker's workflow, and a page watches a run through the pause", async () => {
  const token = "the token of the operator";
  await using worker = await startWorkers([{ ...TRIALS, variables: { MUON_OPERATOR_TOKEN: token } }]);
  const ask = async (action, method = "POST") => {
    const url = `${worker.url}/.muon/workflows?service=trials&workflow=trial&action=${action}`;
    return await (await fetch(url, { method, headers: { authorization: `Bearer ${token}` } })).json();
  };
  assert.match((await ask("pause", "GET")).message, /needs POST/);
  const { since } = await ask("pause");
  await call(worker, "PUT /trials/ada", 0);
  await call(worker, "POST /payments/ada");
  const events = await fetch(`${worker.url}/trials/ada/events`);
  await until(() => Date.now() > since + 1_500, { what: "time for the alarm to disobey" });
  assert.doesNotMatch(worker.output(), /STEP/);
  await ask("unpause");
  const updates = (await events.text()).split("\n").filter(Boolean).map((line) => JSON.parse(line));
  assert.deepEqual([updates[0], updates.at(-1).output], [{ state: "running", queued: true }, 900]);
  assert.doesNotMatch(worker.output(), / error | warn /);
});

test("an operator counts the failed runs of a Worker, reads their values, retries them, and cannot resume a broken run", async () => {
  const token = "the token of the operator";
  const main = "tests/fixtures/cloudflare/failing_orders.ts";
  await using worker = await startWorkers([{ ...TRIALS, main, variables: { MUON_OPERATOR_TOKEN: token } }]);
  const ask = async (query, body) => {
    const how = {
      headers: { authorization: `Bearer ${token}` },
      ...body && { method: "POST", body: JSON.stringify(body) },
    };
    return await (await fetch(`${worker.url}/.muon/workflows${query}`, how)).json();
  };
  await call(worker, "POST /orders", 52);
  const { failures } = await until(async () => (await ask("")).find(({ failed }) => failed === 52));
  const fulfil = "?service=orders&workflow=fulfil";
  assert.deepEqual((await ask(`${fulfil}&id=0&action=values`))[0].value, [["cents", "900"]]);

  const group = `${fulfil}&group=${failures[0].group}`;
  assert.match((await ask(`${group}&action=retry`, {})).message, /action=select&for=retry/);
  assert.match((await ask(`${fulfil}&id=0&action=retry`)).message, /needs POST/);
  const selected = await ask(`${group}&action=select&for=retry`);
  const first = await ask(`${group}&action=retry`, selected);
  const second = await ask(`${group}&action=retry`, first);
  assert.deepEqual([selected.count, first.done, first.count, second.done, second.count], [52, 50, 2, 2, 0]);
  await until(async () => (await ask(`${fulfil}&state=done&limit=99`)).runs.length === 52);

  const deletable = (age) => ask(`${fulfil}&action=select&for=delete&olderThan=${age}`);
  assert.match((await deletable("30")).message, /olderThan must be a duration with a unit/);
  assert.equal((await ask(`${fulfil}&action=delete&olderThan=0`, selected)).code, "invalid_argument");
  assert.deepEqual([(await deletable("30d")).count, (await deletable("0s")).count], [0, 52]);
  assert.equal((await ask(`${fulfil}&olderThan=0&limit=99`)).runs.length, 52);

  const broken = "?service=orders&workflow=broken&id=1";
  await call(worker, "POST /broken");
  await until(async () => (await ask(broken)).state === "blocked");
  assert.match((await ask(`${broken}&action=resume`, {})).message, /stays blocked. Deploy .*A typo/);
});

describe("the first request of a service with a workflow fails", () => {
  const MUON = { idFromName() {}, get() {} };
  const first = (app, more) =>
    app.fetch(new Request("http://shop/healthz"), { MUON, ...more }, { waitUntil() {} });
  const Shop = shopWith(() => {});

  test("on another platform", async () => {
    await assert.rejects(
      first(edge(Shop)),
      /workflow shop\/order needs a process, or the entry/,
    );
  });

  test("if all methods are public, and the workflow does not expose them", async () => {
    await assert.rejects(
      first(cloudflare(Shop, { public: "all" })),
      /Anybody could call Shop.OrderStart.*public: "all".* perAccount/,
    );
    await assert.rejects(
      first(cloudflare(shopWith(() => {}, { perAccount: false }), { public: "all" })),
      /Anybody could call Shop.OrderCancel.*public: "all"/,
    );
  });

  test("on a store that cannot wake it", async () => {
    const Open = shopWith(() => {}, { perAccount: false, expose: ["cancel", "resume", "status", "result"] });
    await assert.rejects(
      first(cloudflare(Open), { MUON_KV: "memory:" }),
      /only the store cloudflare can wake/,
    );
  });
});

describe("the alarms of a store", () => {
  function setUp() {
    const notes = new Map();
    const stored = new Set();
    const sql = {
      note: (name) => notes.get(name),
      setNote: (name, value) => notes.set(name, value),
      list: ({ prefix }) => ({
        entries: [...stored].filter((key) => key.startsWith(prefix)).sort().map((key) => ({ key })),
      }),
    };
    const due = (member, time, value = Uint8Array.of(1)) => {
      const key = new WorkflowKeys("shop", member).due(time, "a/b");
      stored[value === null ? "delete" : "add"](key);
      return { key, value };
    };
    return { due, open: (jobs = ["shop/a", "shop/b"]) => new WorkflowAlarms(sql, jobs) };
  }

  test("wake each workflow at its earliest time, also after a restart or a failed wake", async () => {
    const { due, open } = setUp();
    const others = [due("a", 1, null), { key: "muon.flow/run/shop/c/1", value: Uint8Array.of(1) }];
    assert.equal(open().note([due("a", 30), due("a", 10), due("a", 40), due("b", 20), ...others]), 10);
    await assert.rejects(open().wakeDue(10, () => Promise.reject(new Error("away"))));
    const woken = [];
    assert.deepEqual([await open().wakeDue(10, (job) => woken.push(job)), woken], [20, ["shop/a"]]);
    assert.equal(await open(["shop/a"]).wakeDue(20, assert.fail), Infinity);
  });

  test("wake nobody for a run that has moved on, and keep its new time", async () => {
    const { due, open } = setUp();
    open().note([due("a", 10), due("b", 10)]);
    open().note([due("a", 10, null), due("a", 50), due("b", 10, null)]);
    assert.equal(await open().wakeDue(10, assert.fail), 50);
    const woken = [];
    assert.deepEqual([await open().wakeDue(50, (job) => woken.push(job)), woken], [Infinity, ["shop/a"]]);
  });

  test("keep the time of a commit that comes during the wake", async () => {
    const { due, open } = setUp();
    const alarms = open();
    alarms.note([due("a", 10)]);
    assert.equal(await alarms.wakeDue(10, () => alarms.note([due("a", 11), due("a", 12)])), 11);
  });

  test("refuse a run that the Worker of the store cannot wake", () => {
    const { due, open } = setUp();
    assert.throws(() => open().note([due("c", 1)]), {
      status: "failed_precondition",
      detail: /workflow shop\/c/,
    });
  });
});
