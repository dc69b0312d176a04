/** A service with the default store and broker, and with a call that lasts until the service is asked to stop. */
import { type Context, createService, Method, Service, Subscribe } from "@muon/muon";
import { kv } from "@muon/muon/os";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";

const users = kv("users", z.boolean());
const stopping = Promise.withResolvers<void>();

@Service("shop")
class Shop {
  @Subscribe("trial.began", { input: z.string(), queue: "shop" })
  async welcome(user: string, ctx: Context): Promise<void> {
    await ctx.use(users).set(user, true);
    console.log(`welcomed ${user}`);
  }

  @Method({ output: z.string() })
  async work(): Promise<string> {
    console.log("working");
    await stopping.promise;
    return await sleep(300, "done");
  }
}

await createService({ beforeStop: () => stopping.resolve() }).handle(Shop).run();
console.log("stopped in order");
