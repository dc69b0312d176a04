/** A workflow whose helpers fail before they are awaited. With `foreign`, other code has an unhandled rejection meanwhile. */
import process from "node:process";
import { createService, MuonError, Service } from "../../../mod.ts";
import { type Flow, Workflow, workflows } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";

const during = Promise.withResolvers<void>();
if (process.argv.includes("foreign")) during.promise.then(() => Promise.reject(new Error("foreign")));

@Service("shop")
class Shop {
  @Workflow()
  async order(_: void, flow: Flow): Promise<void> {
    const helpers = [
      flow.step("mail", () => Promise.reject(new MuonError("not_found", "no address"))).then(() => {}),
      flow.step("parse", () => "{").then(JSON.parse),
    ];
    await flow.sleep("pause", 200);
    during.resolve();
    const names = await Promise.all(helpers.map((helper) => helper.catch((error) => error.name)));
    await flow.step("print", () => console.log(names.join()));
  }
}

const service = createService(inMemory()).handle(Shop);
await service.start();
const run = workflows<Shop>(service, "shop").order("1");
await run.start();
await run.result();
await service.stop();
console.log("listeners:", process.listenerCount("unhandledRejection"));
