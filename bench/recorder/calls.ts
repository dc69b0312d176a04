/**
 * Calls a service with a recorder and one without, by turns.
 *
 *   calls.ts <share of the traces that are sampled>
 */
import process from "node:process";
import { z } from "zod";
import { assembler } from "../../assembler.ts";
import { Method, Service, SILENT } from "../../mod.ts";
import type { Assembler } from "../../runtime/service/components.ts";
import { ServiceCore } from "../../runtime/service/service_core.ts";
import { cpu, loop, measure, percentiles, settings } from "../load.ts";

const TURNS = 100;
const { calls, inflight, directory } = settings();
process.env.OTEL_TRACES_SAMPLER_ARG = process.argv[2];

@Service("echo")
class Echo {
  @Method({ input: z.int(), output: z.int() })
  echo(n: number) {
    return n;
  }
}

/** Starts a service. Returns a function that makes the calls of one turn, and returns their CPU time. */
async function start(name: string, from: Assembler): Promise<() => Promise<number>> {
  const service = new ServiceCore(from, {
    registryAddress: `${directory}/${name}`,
    broker: "memory",
    log: SILENT,
  });
  await service.handle(Echo).start();
  const client = service.client<Echo>("echo");
  const call = async (n: number) => {
    if (await client.echo(n) !== n) throw new Error("wrong response");
  };
  return async () => {
    const before = cpu();
    await loop(call, calls / TURNS, { inflight });
    return cpu() - before;
  };
}

const on = await start("on", assembler);
// No option turns the recorder off.
const off = await start("off", {
  ...assembler,
  async assemble(...args) {
    const { recorder: _, ...components } = await assembler.assemble(...args);
    return components;
  },
});
await measure(async () => {
  const ratios = new Float64Array(TURNS);
  for (let turn = 0; turn < TURNS; turn++) {
    ratios[turn] = turn % 2 === 0 ? await on() / await off() : 1 / (await off() / await on());
  }
  return { ratio: percentiles(ratios).p50 };
});
