/** A current node takes the starts of the last release, and continues the runs of 0.1.0. */
// test: once
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import { realLimit, until } from "../../testing/conformance/real_time.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { lastRelease, release } from "../support/releases.ts";

const old = lastRelease();
/** The last release whose runs may have a wait that `Promise.race` has left open. */
const withOpenWaits = release("d7ac3eb1");
const state = await mkdtemp(join(tmpdir(), "muon-runs-"));
after(() => rm(state, { recursive: true, force: true }));

/** Returns the shop of the code in a folder. Its workflow leaves a wait open in each round. */
async function shopOf(folder, name) {
  const load = (path) => import(pathToFileURL(join(folder, path)).href);
  const { connect, createService, Service, SILENT } = await load("mod.ts");
  const { Workflow, workflows } = await load("os/mod.ts");
  const options = {
    registry: `file://${join(state, name)}`,
    broker: "memory",
    settings: { kv: `sqlite://${join(state, `${name}.db`)}` },
    log: SILENT,
  };
  @Service("shop")
  class Shop {
    @Workflow({ signals: { stop: z.void(), next: z.void() } })
    async order(rounds, flow) {
      for (let round = 0; round < rounds; round++) {
        await Promise.race([flow.wait(`stop ${round}`, "stop"), flow.wait(`next ${round}`, "next")]);
      }
    }
  }
  const mesh = await connect(options);
  return {
    order: workflows(mesh, "shop").order,
    async node() {
      const service = createService({ ...options, address: "127.0.0.1:0" }).handle(Shop);
      await service.start();
      return service;
    },
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
  };
}

const reaches = (run, step) => until(async () => (await run.status()).open.some(({ name }) => name === step));

test(
  `a start by a client of ${old.commit} without a cause remains a repeat`,
  { skip: old.skip },
  async () => {
    await using before = await shopOf(old.folder, "starts");
    await using now = await shopOf(ROOT, "starts");
    await using _ = await now.node();
    await now.order("1").start(0, { idempotencyKey: "a" });
    await now.order("1").result();
    await before.order("1").start(0);
    await assert.rejects(before.order("1").start(0, { idempotencyKey: "b" }), {
      status: "failed_precondition",
    });
  },
);

test(
  "a stored run that has left a wait open goes on",
  { skip: withOpenWaits.skip },
  async () => {
    await using before = await shopOf(withOpenWaits.folder, "waits");
    await using now = await shopOf(ROOT, "waits");
    {
      await using _ = await before.node();
      await before.order("old").start(2);
      await before.order("old").send("next");
      await reaches(before.order("old"), "next 1");
    }
    await using _ = await now.node();
    await using caller = await shopOf(ROOT, "waits");
    await caller.order("old").send("next");
    await caller.order("old").result({ timeout: realLimit(30_000) });
  },
);
