/** The tutorial's classes and requests on an edge platform. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { until } from "../../../testing/conformance/real_time.ts";
import { ROOT } from "../../../tools/runtimes.ts";
import { type InstanceOptions, type Send, spawnInstance } from "../deno_deploy.ts";

const IMPORTS = `import { Catalog } from "./catalog.ts";
import { Orders } from "./orders.ts";
import { Stock } from "./stock.ts";
import web from "./web.ts";`;

/** The files beside those of the tutorial: an entry for each platform, and two services for the tests. */
export const ENTRIES = {
  "manual_cron.ts": await readFile(join(ROOT, "tests/fixtures/edge/manual_cron.ts"), "utf8"),
  "stock.ts": `import { Method, Service } from "@muon/muon";
import { allowPublic } from "@muon/muon/os";
@Service("stock", { interceptors: [allowPublic] })
export class Stock {
  @Method({ http: "POST /stock" })
  async fill(_, ctx) {
    await ctx.client("catalog").add({ id: "dune", title: "Dune", cents: 900 });
    await ctx.client("catalog").add({ id: "emma", title: "Emma", cents: 400 });
  }
}`,
  "chores.ts": `import { Method, Service, Subscribe } from "@muon/muon";
import { allowPublic, Every, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
const slowly = (line) => new Promise((resolve) => setTimeout(resolve, 1_500)).then(() => console.log(line));
@Service("chores", { interceptors: [allowPublic] })
export class Chores {
  @Method({ http: "POST /chores" })
  async plan(_, ctx) {
    await ctx.publish("reminder", 1, { delay: 3_000 });
    return Date.now() + 3_000;
  }
  @Subscribe("reminder", { input: z.number(), queue: "chores" })
  async remind(_, ctx) {
    await slowly("done: event");
    await workflows(ctx, "chores").tidy("one").start(1);
  }
  @Workflow({ input: z.number() })
  async tidy(_, flow) {
    await flow.step("tidy", () => slowly("done: run"));
  }
  @Every(Deno.env.get("REPORT_AT"))
  report() {
    return slowly("done: job");
  }
}`,
  "worker.ts": `import { cloudflare } from "@muon/muon/cloudflare";
${IMPORTS}
const app = cloudflare([Catalog, Orders, Stock], { namespace: "shop", web });
export default app;
export const { MuonObject } = app;`,
  "deploy.ts": `import "./manual_cron.ts";
import { denoDeploy } from "@muon/muon/deno";
import { Chores } from "./chores.ts";
${IMPORTS}
await denoDeploy([Catalog, Orders, Stock, Chores], { namespace: "shop", web });`,
};

const DUNE = { id: "dune", title: "Dune", cents: 900 };
const EMMA = { id: "emma", title: "Emma", cents: 400 };

/** Sends the requests of the tutorial. `restart` replaces all instances while Ada's run waits for her payment. */
export async function assertSells(send: Send, restart: () => Promise<void>) {
  const order = async (password: string) => {
    const headers = { authorization: `Bearer ${(await send("POST /login", { body: { password } })).body}` };
    const { status, body: id } = await send("POST /orders", { headers, body: { book: "dune" } });
    assert.equal(status, 200, JSON.stringify(id));
    return {
      pay: async () => (await send(`POST /orders/${id}/payment`, { headers })).status,
      becomes: (state: string) =>
        until(async () => Object((await send(`GET /orders/${id}`, { headers })).body).state === state, {
          what: state,
        }),
    };
  };
  assert.equal((await send("POST /stock")).status, 204);
  assert.deepEqual((await send("GET /books")).body, [EMMA, DUNE]);
  assert.deepEqual((await send("GET /books/dune")).body, DUNE);
  assert.equal((await send("GET /books/ulysses")).status, 404);
  assert.equal((await send("POST /catalog.Catalog/Add", { body: DUNE })).status, 404);
  assert.equal((await send("POST /orders", { body: { book: "emma" } })).status, 401);
  const ada = await order("k3Jd9xQ2");
  await ada.becomes("reserved");
  assert.deepEqual((await send("GET /books")).body, [EMMA]);
  const bob = await order("p7Wm4zR8");
  await bob.becomes("canceled");
  await restart();
  assert.equal(await bob.pay(), 400);
  assert.equal(await ada.pay(), 204);
  await ada.becomes("paid");
}

/** Returns the cron expression for each day at a time. */
const dailyAt = (time: number) =>
  `${new Date(time).toISOString().slice(11, 19).split(":").reverse().map(Number).join(" ")} * * *`;

/** Runs the shop in `cwd` as two processes that share only their `database`, and take the requests in turn. */
export async function assertSellsOnDeploy(
  { database, ...options }: InstanceOptions & { database: string; cwd: string },
) {
  await using stack = new AsyncDisposableStack();
  const all: Awaited<ReturnType<typeof spawnInstance>>[] = [];
  const start = async (schedule: string) => {
    for (let count = 0; count < 2; count++) {
      const platform = {
        DENO_DEPLOY: "true",
        DATABASE_URL: database.replace("postgres:", "postgresql:"),
        XDG_STATE_HOME: join(options.cwd, `disk-${all.length}`),
        REPORT_AT: schedule,
      };
      all.push(
        stack.use(await spawnInstance("deploy.ts", { ...options, env: { ...options.env, ...platform } })),
      );
    }
    await onBoth("started");
  };
  const onBoth = (action: "started" | "wake" | "sleep") =>
    Promise.all(all.slice(-2).map((instance) => instance[action]()));
  let turn = 0;
  const send: Send = (route, { body, headers } = {}) =>
    all.at(-1 - turn++ % 2)!.send(route, { body, headers: { ...headers, host: "shop.acme.deno.net" } });
  const done = () => all.flatMap(({ stdout }) => stdout.match(/(?<=done: )\w+/g) ?? []).sort();

  // A time counts as missed only if the stored schedule has been due, too. Without a cron call, the job does not run.
  await start("* * * * * *");
  await all[0]!.ready(/cron muon: \* \* \* \* \*/);
  await assertSells(send, async () => {
    const due = Number((await send("POST /chores")).body);
    await onBoth("sleep");
    await until(() => Date.now() > due);
    // The event and the first time of the job have become due while no process ran.
    await start(dailyAt(due));
    await onBoth("wake");
    assert.deepEqual(done(), ["event", "job", "run"]);
    await onBoth("sleep");
    await start(dailyAt(due));
    await onBoth("wake");
  });
  await onBoth("sleep");
  assert.deepEqual(done(), ["event", "job", "run"]);
  for (const { stderr } of all) assert.doesNotMatch(stderr, /Z error /);
}
