/** A workflow that copies pages until a signal stops it. */
import { Service } from "@muon/muon";
import { type Flow, race, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
import { clock, start } from "./start.ts";

const signals = { stop: z.void() };

@Service("exports")
class Exports {
  @Workflow({ output: z.string(), signals })
  async copy(_: void, flow: Flow<typeof signals>) {
    for (let page = 1; page <= 5; page++) {
      const stop = await race(flow, [flow.wait(`stop ${page}`, "stop"), flow.step(`copy ${page}`, () => {})]);
      if (stop) return `stopped at page ${page}`;
      await flow.sleep(`pause ${page}`, 60_000);
    }
    return "copied";
  }
}

await using service = await start(Exports);
const run = workflows<Exports>(service, "exports").copy("1");
await run.start();
await clock.advance(150_000);
await run.send("stop"); // Arrives during a pause, and wins the next race.
await clock.advance(60_000);
console.log(await run.result());
