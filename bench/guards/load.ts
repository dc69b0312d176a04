/** Calls a method without a guard and two with one, in turns, so that a busy machine slows all of them alike. */
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { allow, auth } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { cpu, loop, measure, percentiles, settings } from "../load.ts";

const TURNS = 90;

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
  const order: (keyof Bench)[] = ["open", "scope", "rules"];
  while (turns.length < TURNS) {
    const turn = { open: 0, scope: 0, rules: 0 };
    // The order rotates, so that the garbage collector does not always interrupt the same method.
    order.push(order.shift()!);
    for (const method of order) turn[method] = await cost(method);
    turns.push({ open: turn.open, scope: turn.scope - turn.open, rules: turn.rules - turn.open });
  }
  const median = (key: keyof Bench) => percentiles(Float64Array.from(turns, (turn) => turn[key])).p50;
  return { open: median("open"), scope: median("scope"), rules: median("rules") };
});
