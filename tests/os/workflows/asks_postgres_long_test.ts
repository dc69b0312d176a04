/**
 * Two replicas share a PostgreSQL database. Asks race with the timeouts of calls and of waits, with cancellations, and
 * with `kill -9`. The journals in the database say which asks were taken.
 */
// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import postgres from "postgres";
import { connect, SILENT } from "../../../mod.ts";
import { workflows } from "../../../os/mod.ts";
import { decode } from "../../../os/workflow/replay/journal_entries.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { spawnOn } from "../../support/processes.ts";

const RUNTIMES = ["deno", "bun"];
const VICTIMS = [[0], [1], [0, 1], [1], [0], [1]];
const RUNS_AT_ONCE = 4;
const BIDDERS_PER_RUN = 3;
const UNCERTAIN = ["deadline_exceeded", "unavailable", "canceled"];
const OUTCOMES = [
  "confirmed",
  "refused: does not wait",
  "refused: is canceled",
  "refused: is done",
  "uncertain: deadline_exceeded",
  "uncertain: unavailable",
  "uncertain: canceled",
  "repeat of a taken ask",
  "repeat of an ask that was not taken yet",
  "refused repeat",
  "given up and taken",
  "given up and not taken",
  "wait timed out",
  "status through replica 0",
  "status through replica 1",
];

const between = (least, most) => least + Math.floor((most - least + 1) * Math.random());

/** Starts two replicas on a new database. `through(at)` returns the call options that choose one of them. */
async function startReplicas(stack) {
  const registryAddress = mkdtempSync(join(tmpdir(), "muon-asks-"));
  stack.defer(() => rmSync(registryAddress, { recursive: true, force: true }));
  const { url } = stack.use(await startServer("postgres"));
  const [nodes, addresses] = [[], []];
  stack.defer(() => Promise.all(nodes.map((node) => node.stop("SIGKILL"))));
  const start = async (at) => {
    nodes[at] = spawnOn(RUNTIMES[at], "tests/os/workflows/auction_node.ts", {
      args: ["--kv", url, "--broker=memory", "--registry=file", "--registry_address", registryAddress],
      env: { MICRO_SERVER_ADDRESS: "127.0.0.1:0" },
    });
    [, addresses[at]] = await nodes[at].ready(/muon: auctions[^]*?(127\.0\.0\.1:\d+)\s/);
  };
  await Promise.all([start(0), start(1)]);
  const mesh = stack.use(await connect({ registry: "file", registryAddress, broker: "memory", log: SILENT }));
  return {
    sql: stack.adopt(postgres(url, { max: 1 }), (sql) => sql.end()),
    auction: workflows(mesh, "auctions").auction,
    through: (at = between(0, 1)) => ({ address: addresses[at], retries: 0 }),
    async kill(at) {
      assert.equal(await Promise.race([nodes[at].exited, sleep(0, "running")]), "running", nodes[at].stderr);
      await nodes[at].stop("SIGKILL");
      await start(at);
    },
  };
}

/** Returns `{ value }` or `{ error }`. An error that is neither a refusal nor uncertain fails the test. */
async function settle(call) {
  try {
    return { value: await call };
  } catch (error) {
    if (error.status !== "failed_precondition" && !UNCERTAIN.includes(error.status)) throw error;
    return { error, isUncertain: error.status !== "failed_precondition" };
  }
}

/** Repeats a call until its outcome is certain. */
async function insist(call) {
  const deadline = Date.now() + realLimit(120_000);
  for (;; await sleep(between(50, 200))) {
    const outcome = await settle(call());
    if (!outcome.isUncertain) return outcome;
    if (Date.now() > deadline) throw outcome.error;
  }
}

/** Returns call options that may end an ask early. The times span the duration of an ask on fast and on slow machines. */
function randomLimit() {
  const [kind, ms] = [between(0, 2), Math.ceil(200 ** Math.random())];
  if (kind === 0) return {};
  if (kind === 1) return { timeout: ms };
  const controller = new AbortController();
  setTimeout(() => controller.abort(), ms);
  return { signal: controller.signal };
}

/** Makes one ask, and perhaps repeats it. Returns the last outcome. */
async function placeBid({ through }, run, { bid, count }) {
  const ask = (options) => run.ask("bid", bid, { ...through(), idempotencyKey: bid, ...options });
  let outcome = await settle(ask(randomLimit()));
  if (outcome.isUncertain) {
    count(`uncertain: ${outcome.error.status}`);
    const { value: { view } } = await insist(() => run.status(through()));
    if (Math.random() < 0.5) {
      if (view?.includes(bid)) count("given up and taken");
      return outcome;
    }
    outcome = await insist(ask);
    if (view?.includes(bid)) {
      assert.ifError(outcome.error);
      count("repeat of a taken ask");
    } else count(outcome.error ? "refused repeat" : "repeat of an ask that was not taken yet");
  }
  if (outcome.error) {
    count(
      `refused: ${/does not wait|is canceled|is done/.exec(outcome.error.detail) ?? outcome.error.detail}`,
    );
    return outcome;
  }
  count("confirmed");
  await Promise.all([0, 1].map(async (at) => {
    const { value: status } = await settle(run.status(through(at)));
    if (status === undefined) return;
    assert.deepEqual(status.view.slice(0, outcome.value.length), outcome.value, `the status after ${bid}`);
    count(`status through replica ${at}`);
  }));
  return outcome;
}

/** Starts a run, perhaps cancels it, and bids until it has ended. Returns the outcome of each bid. */
async function driveAuction(replicas, { id, isCanceled, count }) {
  const run = replicas.auction(id);
  const plan = { rounds: between(10, 25), patience: between(20, 150), work: between(30, 150) };
  assert.ifError((await insist(() => run.start(plan, replicas.through()))).error);
  const outcomes = new Map();
  const bidder = async (_, name) => {
    for (let number = 0;; number++) {
      await sleep(between(0, 200));
      const bid = `${id}.${name}.${number}`;
      const outcome = await placeBid(replicas, run, { bid, count });
      outcomes.set(bid, outcome);
      if (/is canceled|is done|is blocked/.test(outcome.error?.detail)) return;
    }
  };
  await Promise.all([
    ...Array.from({ length: BIDDERS_PER_RUN }, bidder),
    isCanceled && sleep(between(200, 1_500)).then(() => insist(() => run.cancel(replicas.through()))),
  ]);
  return outcomes;
}

/** Returns the median times of `send` and `ask` on a run that waits, in ms. */
async function medianTimes({ auction, through }) {
  const times = { send: [], ask: [] };
  const run = auction("timed");
  await run.start({ rounds: 62, patience: 600_000, work: 0 }, through(0));
  for (let round = 0; round < 31; round++) {
    for (const operation of ["send", "ask"]) {
      await until(async () => {
        const { state, unread } = await run.status(through(0));
        return state === "waiting" && unread.length === 0;
      });
      const begun = performance.now();
      await run[operation]("bid", `${operation} ${round}`, { ...through(0), timeout: realLimit(5_000) });
      times[operation].push(performance.now() - begun);
    }
  }
  return Object.entries(times).map(([name, all]) => `${name} ${all.sort((a, b) => a - b)[15].toFixed(1)} ms`);
}

test("each confirmed ask is taken once, and no refused ask is taken", {
  skip: without("postgres"),
  timeout: realLimit(600_000),
}, async () => {
  await using stack = new AsyncDisposableStack();
  const replicas = await startReplicas(stack);
  console.log(`median on a run that waits: ${(await medianTimes(replicas)).join(", ")}`);

  const counts = {};
  const count = (outcome) => void (counts[outcome] = (counts[outcome] ?? 0) + 1);
  const outcomesByRun = new Map();
  let [isOver, runCount] = [false, 0];
  const drive = async () => {
    while (!isOver) {
      const [id, isCanceled] = [`${runCount}`, runCount++ % 2 === 1];
      outcomesByRun.set(id, await driveAuction(replicas, { id, isCanceled, count }));
    }
  };
  const kill = async () => {
    for (const victims of VICTIMS) {
      await sleep(between(2_000, 3_000));
      if (!isOver) await Promise.all(victims.map(replicas.kill));
    }
    // These outcomes are rare, so go on until they have occurred.
    for (const what of ["repeat of a taken ask", "given up and taken"]) {
      await until(() => isOver || what in counts, { what, limit: 120_000 });
    }
  };
  // Let all loops end before the replicas stop, so that a failure leaves no process behind.
  const loops = [kill(), ...Array.from({ length: RUNS_AT_ONCE }, drive)];
  for (const loop of await Promise.allSettled(loops.map((loop) => loop.finally(() => isOver = true)))) {
    assert.ifError(loop.reason);
  }

  for (const [id, outcomes] of outcomesByRun) {
    const run = replicas.auction(id);
    await until(async () => (await run.status(replicas.through())).ended !== undefined, {
      what: `${id} to end`,
    });
    const rows = await replicas.sql`SELECT value FROM muon_kv
      WHERE starts_with(key, ${`muon.flow/log/auctions/auction/${id}/`}) AND value IS NOT NULL ORDER BY key`;
    const waits = rows.flatMap(({ value }) => decode(value))
      .filter(({ kind, type }) => kind === "ok" && type === "wait");
    const taken = waits.filter(({ signal }) => signal === "bid").map(({ value }) => decode(value));
    if (taken.length < waits.length) count("wait timed out");
    assert.deepEqual(taken, [...new Set(taken)], "An ask was taken twice");
    const { view = [], unread } = await run.status(replicas.through());
    assert.deepEqual([view, unread], [taken, []]);
    for (const [bid, { value, error, isUncertain }] of outcomes) {
      if (isUncertain) {
        if (!taken.includes(bid)) count("given up and not taken");
      } else if (error) assert.ok(!taken.includes(bid), `${bid} was taken, but: ${error.detail}`);
      else assert.deepEqual([value.at(-1), value], [bid, taken.slice(0, taken.indexOf(bid) + 1)]);
    }
  }
  console.log(`${outcomesByRun.size} runs`, counts);
  assert.deepEqual(Object.keys(counts).toSorted(), OUTCOMES.toSorted());
});
