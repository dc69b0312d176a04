/**
 * Stops two services whose background loops read an endless stream and have no `catch`. With `foreign`, other code then has
 * an unhandled rejection. With `survives`, the program has a listener for uncaught errors. With `copy`, another copy of muon
 * has stopped such a service, too.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { type Context, createService, Method, Service } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

@Service("payments")
class Payments {
  @Method({ output: z.string(), endless: true })
  async *watch(_: void, { signal }: Context): AsyncGenerator<string> {
    yield "open";
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }
}

if (process.argv.includes("survives")) {
  process.on("uncaughtException", ({ message }) => console.log(`uncaught: ${message}`));
}
if (process.argv.includes("copy")) {
  const copy = "../../../adapters/machine/unhandled_rejections.ts?copy";
  (await import(copy)).ignoreCutStreams();
}
const options = inMemory();
const payments = createService(options).handle(Payments);
await payments.start();
for (const name of ["first", "second"]) {
  const shop = createService({
    ...options,
    name,
    afterStop: () => sleep(10).then(() => console.log("afterStop")),
  });
  await shop.start();
  const later = Promise.withResolvers<void>();
  const reading = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  // The second loop is busy with an item until long after the stop.
  reading.forEach(async ({ resolve }, at) => {
    for await (const _state of shop.client<Payments>("payments").watch()) {
      resolve();
      if (at === 1) await later.promise;
    }
    console.log("shipped");
  });
  await Promise.all(reading.map(({ promise }) => promise));
  await shop.stop();
  if (process.argv.includes("foreign")) void Promise.reject(new Error("foreign"));
  // A timer may fire before the turn of the rejection has ended.
  await sleep(10);
  await new Promise((resolve) => setImmediate(resolve));
  later.resolve();
  await sleep(10);
}
await payments.stop();
console.log("done");
