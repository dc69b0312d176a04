/**
 * A service that has called another one, or is alone, and then does nothing.
 *
 *   member.ts <number> <number of the one it calls> <directory of the registry> [topic to subscribe to]
 *   member.ts <number>
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { serve } from "../load.ts";

const [number, other, registryAddress, topic] = process.argv.slice(2);

@Service(`bench.idle${number}`)
class Idle {
  // @ts-expect-error: muon asks for schemas.
  @Method({ idempotent: true })
  hello() {
    return 1;
  }
}

const registry = registryAddress === undefined ? { registry: "memory" } : { registryAddress };
const service = createService({ ...registry, log: SILENT }).handle(Idle);
if (topic !== undefined) service.subscribe(topic, () => {}, { queue: `idle${number}`, durable: false });
await service.start();
while (other !== undefined) {
  try {
    await service.call(`bench.idle${other}`, `Idle${other}.Hello`, {});
    break;
  } catch (error) {
    if (!(error instanceof MuonError && error.status === "unavailable")) throw error;
    await sleep(200 + Math.random() * 300); // The other one starts, too.
  }
}
serve(service.address!);
