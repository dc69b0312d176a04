/** The tutorial's shop, with unchanged classes, on both edge platforms. */
// test: once
// test: very heavy
// test: posix
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/runtimes.ts";
import { send } from "../support/deno_deploy.ts";
import { OBJECTS, queues, startWorkers } from "../support/miniflare.ts";
import { serverOrSkip } from "../support/server.ts";
import { assertSells, assertSellsOnDeploy, ENTRIES } from "../support/suites/edge_shop.ts";
import { writeShop } from "../support/tutorial_shop.ts";

const { skip, url } = await serverOrSkip("postgres");

test("the tutorial's shop sells on workerd, through a restart", async () => {
  await using shop = await writeShop(ENTRIES);
  await using stack = new AsyncDisposableStack();
  const worker = { name: "shop", main: `${shop.folder}/worker.ts`, ...OBJECTS, ...queues("events") };
  const start = () => startWorkers([worker], join(ROOT, shop.folder, "state"));
  let workers = await start();
  stack.defer(() => workers[Symbol.asyncDispose]());
  await assertSells(
    (route, options) => send({ port: new URL(workers.url).port }, route, options),
    async () => {
      await workers[Symbol.asyncDispose]();
      workers = await start();
    },
  );
});

test("the tutorial's shop sells as two Deno processes that are stopped and woken", { skip }, async () => {
  await using shop = await writeShop(ENTRIES);
  await assertSellsOnDeploy({ database: url, cwd: join(ROOT, shop.folder) });
});
