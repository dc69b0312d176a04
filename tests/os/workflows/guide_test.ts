// test: once
// test: heavy
/** The order of the guide, in the simulator: its process crashes before and after each call and event of its steps. */
import assert from "node:assert/strict";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect, createService, Method, MuonError, Service } from "../../../mod.ts";
import { workflows } from "../../../os/mod.ts";
import { simulate } from "../../../testing.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { snippetsOf } from "../../support/snippets.ts";

// Inside the tree, so that the file finds the package.
const folder = join(ROOT, "tests", `.scratch-workflows-${process.pid}`);
let guide;

before(async () => {
  const text = await readFile(join(ROOT, "docs/guides/workflows.md"), "utf8");
  const { code } = snippetsOf(text).find(({ file }) => file === "orders.ts");
  await mkdir(folder);
  // The simulator plays every heartbeat, so a day has a second here.
  await writeFile(join(folder, "orders.ts"), code.replace("DAY = 86_400_000", "DAY = 1_000"));
  guide = await import(pathToFileURL(join(folder, "orders.ts")).href);
});
after(() => rm(folder, { recursive: true }));

function paymentsWith(charges) {
  @Service("payments")
  class Payments {
    @Method()
    charge({ key, cents }) {
      if (charges.get(key) === 0) throw new MuonError("aborted", "It was refunded");
      charges.set(key, cents);
    }

    @Method()
    refund(key) {
      charges.set(key, 0);
    }
  }
  return Payments;
}

for (const [isDelivered, expected] of [[true, ["done", [900], 1]], [false, ["failed", [0], 0]]]) {
  for (const crashAt of [1, 2, 3, 4]) {
    test(`an order is ${isDelivered ? "paid once" : "refunded"} after a crash at point ${crashAt} of 4`, async () => {
      await simulate(async (sim) => {
        const charges = new Map();
        const reviews = new Set();
        let points = 0;
        const point = async () => {
          await sim.sleep(100);
          if (++points !== crashAt) return;
          orders.restart();
          await new Promise(() => {});
        };
        const crashing = (next) => async (call) => {
          await point();
          const output = await next(call);
          await point();
          return output;
        };
        const back = sim.spawn("back", (system) =>
          createService({ system }).handle(paymentsWith(charges))
            .subscribe("review.wanted", (_, ctx) => void reviews.add(ctx.uniqueEventId), { everyNode: true })
            .start());
        const orders = sim.spawn(
          "orders",
          (system) => createService({ system, callInterceptors: [crashing] }).handle(guide.Orders).start(),
        );
        await Promise.all([back.result, orders.result]);
        const run = workflows(await sim.spawn("user", (system) => connect({ system })).result, "orders")
          .fulfil("1");
        await run.start({ customer: "ada", cents: 900 });
        if (isDelivered) await run.send("delivered", { by: "post" });
        await sim.sleep(20_000);
        assert.ok(points > 4, "No step was repeated");
        assert.deepEqual([(await run.status()).state, [...charges.values()], reviews.size], expected);
      }, { seeds: 1 });
    });
  }
}
