/**
 * muon with its defaults and a public port.
 *
 *   muon.ts hello|order plain|web|middleware
 */
import process from "node:process";
import { createService, Method, Service, type ServiceOptions, SILENT } from "../../mod.ts";
import { serve, settings } from "../load.ts";
import { workloadOf } from "../workload/workloads.ts";
import { middleware, type Routed, ROUTES } from "./routes.ts";

const [name = "", mode] = process.argv.slice(2);
const { schemas, handle } = workloadOf(name);

@Service("bench.shop")
class Shop {
  @Method({ ...schemas!, http: ROUTES[name as Routed] })
  call(input: unknown): unknown {
    return handle(input);
  }
}

async function site(): Promise<ServiceOptions["web"]> {
  const [{ defineWeb }, { Hono }] = await Promise.all([
    import("../../toolkit/gateway/site/mod.ts"),
    import("hono"),
  ]);
  return defineWeb(mode === "middleware" ? { app: new Hono().use(middleware) } : {});
}

const service = createService({
  registryAddress: settings().directory,
  log: SILENT,
  publicAddress: "127.0.0.1:0",
  ...mode !== "plain" && { web: await site() },
}).handle(Shop);
await service.start();
serve(service.publicAddress!);
