/** Calls a method without a guard and two with one, in turns, so that a busy machine slows all of them alike. */
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { allow, auth } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { cpu, loop, measure, percentiles, settings } from "../load.ts";

const TURNS = 40;

@Service("bench")
class Bench {
  @Method()
  open() {}

  @Method({ interceptors: [allow("write")] })
  scope() {}

  @Method({ interceptors: [allow()] })
  rules() {}
}

const options = { ...inMemory(), transport: "ws", log: SILENT };
await createService(options).handle(Bench).start();
const mesh = await connect(options);
for (let n = 0; n < 10; n++) {
  const service = n === 0 ? "bench" : `other${n}`;
  await mesh.use(auth).setRule({
    id: service,
    scope: "write",
    service,
    endpoint: "*",
    access: "granted",
    priority: n,
  });
}
const token = await mesh.use(auth).issue({ id: "ada", scopes: ["read", "write"] });
const client = mesh.client<Bench>("bench", { metadata: { authorization: `Bearer ${token}` } });
const calls = Math.ceil(settings().calls / TURNS);

async function cost(method: keyof Bench): Promise<number> {
  const before = cpu();
  await loop(() => client[method](), calls, settings());
  return (cpu() - before) / calls;
}

await measure(async () => {
  const turns: Record<keyof Bench, number>[] = [];
  while (turns.length < TURNS) {
    const open = await cost("open");
    turns.push({ open, scope: await cost("scope") - open, rules: await cost("rules") - open });
  }
  const median = (key: keyof Bench) => percentiles(Float64Array.from(turns, (turn) => turn[key])).p50;
  return { open: median("open"), scope: median("scope"), rules: median("rules") };
});
