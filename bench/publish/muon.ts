/**
 * A service that publishes events, and handles them in a queue.
 *
 *   muon.ts <broker>
 */
import process from "node:process";
import { createService, SILENT } from "../../mod.ts";
import { settings } from "../load.ts";
import { EVENT, handle, publishAndHandle, TOPIC } from "../events/events.ts";
import { keepToEmulator } from "./emulator.ts";

const [broker] = process.argv.slice(2);
const { address, directory } = settings();
keepToEmulator(broker);
const service = createService({
  name: "bench",
  registry: "memory",
  transport: "memory",
  ...broker === "sqlite"
    ? { broker, brokerAddress: `${directory}/events.db` }
    : { broker: `${broker}://${address}` },
  log: SILENT,
}).subscribe(TOPIC, handle, { queue: "bench", durable: false });
await service.start();
await publishAndHandle(() => service.publish(TOPIC, EVENT));
