/**
 * A service, and the gateway of `muon api` in front of it, each in a process of its own.
 *
 *   server.ts gateway
 *   server.ts service
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import process from "node:process";
import * as z from "zod";
import { connect, createService, Method, Service, SILENT, system } from "../../mod.ts";
import { createGateway } from "../../toolkit/gateway/gateway.ts";
import { serveGuarded } from "../../toolkit/serving/guarded_server.ts";
import { currentRuntime, runCommand } from "../../tools/runtimes.ts";
import { serve, settings } from "../load.ts";

const registryAddress = settings().directory;

@Service("bench.greeter", { version: "1.0.0" })
class Greeter {
  @Method({
    input: z.object({ name: z.string() }),
    output: z.object({ greeting: z.string() }),
    http: "GET /hello/:name",
  })
  hello({ name }: { name: string }) {
    return { greeting: `Hello ${name}` };
  }
}

if (process.argv[2] === "service") {
  const service = createService({ registryAddress, log: SILENT }).handle(Greeter);
  await service.start();
  console.log("ready");
  // It ends with the gateway.
  process.stdin.on("close", () => process.exit(0)).resume();
} else {
  const { file, args, env } = runCommand(currentRuntime(), "bench/gateway/server.ts", ["service"]);
  const service = spawn(file, args, { env: { ...process.env, ...env }, stdio: ["pipe", "pipe", "inherit"] });
  await createInterface({ input: service.stdout })[Symbol.asyncIterator]().next();
  const mesh = await connect({ registryAddress, log: SILENT });
  const gateway = await createGateway({ mesh });
  const { url } = await serveGuarded({ system: await system(), options: {} }, {
    name: "api",
    door: "gateway",
    address: "127.0.0.1:0",
    fetch: (request, peer) => gateway.fetch(request, { peer }),
    answer: (request, peer) => gateway.answer(request, peer),
  });
  serve(new URL(url).host, { close: () => service.kill() });
}
