/** A subscriber that saves events in batches. Each handler waits for its batch, so a crash loses nothing. */
import { setTimeout as sleep } from "node:timers/promises";
import { createService, Service, SILENT, Subscribe } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";
import * as z from "zod";

async function insertAll(pages: string[]) {
  await sleep(10); // Insert the rows with one statement.
  console.log("inserted", pages.join(" "));
}

@Service("analytics")
class Analytics {
  #batch?: { pages: string[]; saved: Promise<void> };

  @Subscribe("page.viewed", { input: z.string(), queue: "analytics", concurrency: 500 })
  count(page: string) {
    this.#batch ??= { pages: [], saved: sleep(500).then(() => this.#save()) };
    this.#batch.pages.push(page);
    return this.#batch.saved;
  }

  #save() {
    const { pages } = this.#batch!;
    this.#batch = undefined;
    return insertAll(pages);
  }
}

await using service = createService({ ...inMemory(), log: SILENT }).handle(Analytics);
await service.start();
for (const page of ["/a", "/b", "/c"]) await service.publish("page.viewed", page);
