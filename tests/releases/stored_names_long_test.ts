/** A node of preview 5 beside a current node whose workflows and jobs are renamed, or have another schedule. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { optionsOf, releaseIn } from "./stored/release.ts";
import { keepAlive } from "../support/keep_alive.ts";
import { release } from "../support/releases.ts";

const old = release("793fbd99");
const HOUR = 3_600_000;

/** Starts a node with the class that `define` returns. Its clock shows `time` until it has started. */
async function node(folder, { store, time = Date.now() }, define) {
  const muon = await releaseIn(folder);
  const settings = { kv: `sqlite://${join(old.folder, `${store}.db`)}` };
  const options = await optionsOf(muon, { broker: "memory", settings });
  let elapsed = () => 0;
  const wall = () => time + elapsed();
  const system = { ...options.system, clock: { ...options.system.clock, wall } };
  const service = muon.createService({ ...options, system });
  await service.handle(define(muon)).start();
  const started = Date.now();
  elapsed = () => Date.now() - started;
  return { runs: muon.workflows(service, "shop"), [Symbol.asyncDispose]: () => service.stop() };
}

describe("a node of 793fbd99", { skip: old.skip }, () => {
  test("takes turns with renamed workflows, whose journal is large", async () => {
    using _ = keepAlive();
    const signals = { go: z.void() };
    const keys = new Map();
    const parent = async (flow, child) => {
      const rounds = [];
      for (const round of [0, 1, 2]) {
        for (let n = 0; n < 3; n++) await flow.step(`fill ${round} ${n}`, () => new Uint8Array(250_000));
        rounds.push(await flow.call(`child ${round}`, child, round, { id: `child ${round}` }));
      }
      return rounds;
    };
    /** The first attempt fails, and the next node makes the second. */
    const child = (round, flow) =>
      Promise.all([
        flow.wait("go", "go"),
        flow.step("label", (_, { key }) => {
          keys.set(round, [...keys.get(round) ?? [], key]);
          if (!isAllowed(round)) throw new Error("Not yet");
        }, { retry: { attempts: Infinity, backoff: 100, maxBackoff: 100 } }),
      ]).then(() => round);
    let turn = 0;
    const isAllowed = (round) => round < turn;
    const before = (muon) => {
      @muon.Service("shop")
      class Shop {
        @muon.Workflow()
        order(_, flow) {
          return parent(flow, this.pack);
        }

        @muon.Workflow({ signals })
        pack(round, flow) {
          return child(round, flow);
        }
      }
      return Shop;
    };
    const after = (muon) => {
      @muon.Service("shop")
      class Shop {
        @muon.Workflow({ name: "order" })
        fulfil(_, flow) {
          return parent(flow, this.wrap);
        }

        @muon.Workflow({ name: "pack", signals })
        wrap(round, flow) {
          return child(round, flow);
        }
      }
      return Shop;
    };
    for (; turn < 4; turn++) {
      const isOld = turn % 2 === 0;
      await using one = await node(isOld ? old.folder : ROOT, { store: "names" }, isOld ? before : after);
      const [order, pack] = isOld ? [one.runs.order, one.runs.pack] : [one.runs.fulfil, one.runs.wrap];
      await (turn === 0 ? order("1").start() : pack(`child ${turn - 1}`).send("go"));
      if (turn < 3) await until(() => keys.has(turn), { what: `child ${turn}` });
      else assert.deepEqual(await order("1").result(), [0, 1, 2]);
    }
    for (const attempts of keys.values()) {
      assert.deepEqual([attempts.length > 1, new Set(attempts).size], [true, 1]);
    }
  });

  test("shares a job with a renamed one, which catches up only on a time that it had", async () => {
    using _ = keepAlive();
    const hours = [];
    const midnight = Date.parse("2030-01-01T00:00:00Z");
    const job = (when, name) => (muon) => {
      @muon.Service("shop")
      class Shop {
        @muon.Every(when, { catchUp: true, ...name && { name } })
        [name ? "summary" : "report"]({ time }) {
          hours.push((time - midnight) / HOUR);
        }
      }
      return Shop;
    };
    const deployments = [
      [old.folder, 3 - 1 / 3_600, job("0 3 * * *"), [3]],
      [ROOT, 3.5, job("0 3 * * *", "report"), [3]],
      [ROOT, 12, job("0 4 * * *", "report"), [3]],
      [ROOT, 36, job("0 4 * * *", "report"), [3, 28]],
      [old.folder, 60, job("0 3 * * *"), [3, 28, 51]],
      [ROOT, 108, job("0 3 * * *", "report"), [3, 28, 51, 75]],
    ];
    for (const [folder, hour, define, expected] of deployments) {
      const time = Math.round(midnight + hour * HOUR);
      await using _node = await node(folder, { store: "jobs", time }, define);
      await until(() => hours.length >= expected.length, { what: `the run at hour ${hour}` });
      await sleep(300);
      assert.deepEqual(hours, expected);
    }
  });
});
