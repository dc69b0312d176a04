/** A workflow that rebuilds an index when no change has come for a minute, or after 100 changes. */
import { Service } from "@muon/muon";
import { type Flow, Workflow, workflows } from "@muon/muon/os";
import * as z from "zod";
import { clock, start } from "./start.ts";

const signals = { changed: z.string() };

@Service("search")
class Search {
  @Workflow({ signals })
  async reindex(_: void, flow: Flow<typeof signals>) {
    const pages = [(await flow.wait("first change", "changed")).data];
    while (pages.length < 100) {
      const next = await flow.wait(`change ${pages.length}`, "changed", { timeout: 60_000 });
      if (next === undefined) break;
      pages.push(next.data);
    }
    await flow.step("rebuild", () => console.log(`rebuilt ${pages.join(" and ")}`));
    return flow.restart();
  }
}

await using service = await start(Search);
const run = workflows<Search>(service, "search").reindex("wiki");
for (const [page, pause] of [["a", 30_000], ["b", 90_000], ["c", 90_000]] as const) {
  await run.start();
  await run.send("changed", page);
  await clock.advance(pause);
}
