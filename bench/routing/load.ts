/** Calls one service from several clients, in turns, so that a busy machine slows all of them alike. */
import process from "node:process";
import { connect, createService, type Interceptor, Method, Service, SILENT } from "../../mod.ts";
import { routed, router } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { cpu, loop, measure, percentiles, settings } from "../load.ts";

const TURNS = 40;

@Service("bench", { version: "1.0.0" })
class Bench {
  @Method()
  run() {}
}

const options = { ...inMemory(), transport: "ws", log: SILENT };
process.env.OTEL_TRACES_SAMPLER_ARG = "0";
const service = createService(options).handle(Bench);
await service.start();
await service.use(router).create({ service: "bench", id: "beta", version: "^2", when: { tenant: "beta" } });
await service.use(router).create({ service: "bench", id: "canary", version: "^2", share: 0.1 });

async function clientWith(callInterceptors: readonly Interceptor[], sampled = 0) {
  process.env.OTEL_TRACES_SAMPLER_ARG = String(sampled);
  return (await connect({ ...options, callInterceptors })).client<Bench>("bench");
}

const plain = await clientWith([]);
const others = {
  empty: await clientWith([(next) => (call) => next(call)]),
  routed: await clientWith([routed]),
  traced: await clientWith([], 0.01),
};
const calls = Math.ceil(settings().calls / TURNS);

async function cost(client: typeof plain): Promise<number> {
  const before = cpu();
  await loop(() => client.run(), calls, settings());
  return (cpu() - before) / calls;
}

await measure(async () => {
  const costs: Record<string, number[]> = { plain: [], empty: [], routed: [], traced: [] };
  for (let turn = 0; turn < TURNS; turn++) {
    const base = await cost(plain);
    costs.plain!.push(base);
    for (const [name, client] of Object.entries(others)) costs[name]!.push(await cost(client) - base);
  }
  return Object.fromEntries(
    Object.entries(costs).map(([name, all]) => [name, percentiles(Float64Array.from(all)).p50]),
  );
});
