/**
 * Runs ten nodes that call each other, and reads the updates of `muon web` as its page does.
 *
 *   nodes.ts open|closed
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { measure, settings } from "../load.ts";

const NODES = 10;
const { address, calls: time, directory: registryAddress } = settings();

const services = Array.from({ length: NODES }, (_, at) => {
  @Service(`bench${at}.node`)
  class Node {
    @Method()
    ping() {}
  }
  return createService({ registryAddress, log: SILENT }).handle(Node);
});
for (const service of services) await service.start();
setInterval(async () => {
  for (const [at, service] of services.entries()) {
    await service.call(`bench${(at + 1) % NODES}.node`, "Node.Ping");
  }
}, 100);

const page = new AbortController();
const { body } = await fetch(`http://${address}/-/live`);
await new Promise<void>((resolve, reject) => {
  const write = (update: string) => void (update.includes("bench0.node") && resolve());
  body!.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({ write }), { signal: page.signal })
    .catch(reject);
});
if (process.argv[2] === "closed") page.abort();
await sleep(time);
await measure(() => sleep(time, {}));
