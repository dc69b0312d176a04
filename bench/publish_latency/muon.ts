/**
 * Two services that respond to each other's events.
 *
 *   muon.ts server | load
 */
import process from "node:process";
import { createService, SILENT } from "../../mod.ts";
import { EVENT } from "../events/events.ts";
import { load, serve, settings } from "../load.ts";

const name = process.argv[2]!;
const service = createService({ name, registryAddress: settings().directory, log: SILENT });
if (name === "server") {
  service.subscribe("ping", async (event, ctx) => void await ctx.publish("pong", event), {
    queue: name,
    durable: false,
  });
  await service.start();
  serve(service.address!);
} else {
  let pong = Promise.withResolvers<void>();
  await service.subscribe("pong", () => pong.resolve(), { queue: name, durable: false }).start();
  await load(async () => {
    pong = Promise.withResolvers();
    await Promise.all([service.publish("ping", EVENT), pong.promise]);
  });
}
