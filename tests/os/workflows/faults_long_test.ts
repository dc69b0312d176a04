/**
 * Nodes on Deno, Bun and Node share real stores. Nodes are killed, frozen and stopped, and the store is restarted.
 * `WORKFLOW_RUNS` sets the number of runs. There is a fault for each 100 runs, and there are at least 12.
 */
// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, SILENT, system } from "../../../mod.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { RUNTIMES } from "../../../tools/runtimes.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { spawnOn } from "../../support/processes.ts";
import { checkLedger, keepLedger } from "./ledgers.ts";
import { checkRun, drive, endOf } from "./scenario.ts";

const RUNS = Number(process.env.WORKFLOW_RUNS ?? 600);
const FAULTS = Math.max(12, RUNS / 100);
const machine = await system();

for (const store of ["sqlite", "postgres", "mariadb", "redis", "etcd"]) {
  const options = { skip: store !== "sqlite" && without(store), timeout: realLimit(300_000 + 300 * RUNS) };
  test(`${store}: no run ends wrongly or gets stuck`, options, async () => {
    const folder = mkdtempSync(join(tmpdir(), "muon-workflows-"));
    using _removal = { [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }) };
    await using server = store === "sqlite" ? undefined : await startServer(store);
    const url = server?.url.replace(/^http:/, "etcd:") ?? `sqlite:${folder}/kv.db`;
    const registryAddress = join(folder, "registry");
    const env = { NOTES: join(folder, "notes"), KEYS: "40" };
    const args = [
      "--kv",
      url,
      "--broker=memory",
      "--registry=file",
      "--registry_address",
      registryAddress,
      "--log_level=error",
    ];
    const start = (runtime, BAD = "") =>
      spawnOn(runtime, "tests/os/workflows/node.ts", { args, env: { ...env, BAD } });
    // The first release has a bug, and the faults replace it node by node.
    const nodes = RUNTIMES.map((runtime) => start(runtime, "1"));
    await using _nodes = {
      [Symbol.asyncDispose]: () => Promise.all(nodes.map((node) => node.stop("SIGKILL"))),
    };
    await using mesh = await connect({ registry: "file", registryAddress, broker: "memory", log: SILENT });

    const replace = async (at, signal) => {
      assert.equal(await Promise.race([nodes[at].exited, sleep(0, "running")]), "running", nodes[at].stderr);
      await nodes[at].stop(signal);
      nodes[at] = start(RUNTIMES[at]);
    };
    const freeze = async (at) => {
      nodes[at].signal("SIGSTOP");
      await sleep(2_500);
      nodes[at].signal("SIGCONT");
    };
    const kill = (at) => replace(at, "SIGKILL");
    const restartStore = (at) => server === undefined ? kill(at) : server.kill().then(() => server.restart());
    const faults = [kill, freeze, kill, restartStore, kill, freeze, (at) => replace(at, "SIGTERM")];

    let next = 0;
    let caused = 0;
    const ends = [];
    const ledgers = [];
    const cures = { retries: 0, resumes: 0 };
    const perFault = RUNS / (FAULTS + 1);
    const caller = async () => {
      while (next < RUNS) {
        const n = next++;
        // The runs keep pace with the faults, so that each fault hits some.
        while (n > (caused + 2) * perFault) await sleep(20);
        if (n % 10 === 1) {
          ledgers.push(keepLedger(mesh, machine, (n - 1) / 10, cures));
          // It is awaited below. As a stray error, its failure would hide the first one, and fail the next test.
          ledgers.at(-1).catch(() => {});
        }
        await drive(mesh, machine, n);
        ends.push(await endOf(mesh, machine, n));
      }
    };
    const saboteur = async () => {
      // On a busy machine, the faults could otherwise replace the first release before a ledger has reached its bug.
      await until(() => (cures.retries > 0 && cures.resumes > 0) || caused === FAULTS, {
        what: "the bug to fail one run and block another",
        state: () => JSON.stringify(cures),
        limit: 240_000,
      });
      for (; caused < FAULTS; caused++) {
        while (ends.length < (caused + 0.5) * perFault && next < RUNS) await sleep(20);
        await sleep(400 * Math.random());
        await faults[caused % faults.length](caused % nodes.length);
      }
    };
    await Promise.all([saboteur(), ...Array.from({ length: perFault * 1.5 }, caller)]).finally(() => {
      next = RUNS;
      caused = FAULTS;
    });
    const kept = await Promise.all(ledgers);

    const lines = readFileSync(env.NOTES, "utf8").trimEnd().split("\n").map((line) => JSON.parse(line));
    const { effects, notes } = Object.groupBy(lines, (line) => "entry" in line ? "effects" : "notes");
    for (const ledger of kept) checkLedger(ledger, effects.filter(({ id }) => id === ledger.id));
    assert.ok(cures.retries > 0 && cures.resumes > 0, "The bug has hit no run");
    const byRun = Map.groupBy(notes, ({ id }) => id);
    const repeats = ends.reduce((sum, end) => sum + checkRun(end, byRun.get(end.id)), 0);
    console.log(
      `${store}: ${RUNS} runs, ${FAULTS} faults, ${notes.length} attempts, ${repeats} of them repeated`,
    );
    assert.equal(ends.length, RUNS);
    assert.ok(repeats > 0, "No fault has hit a step");
  });
}
