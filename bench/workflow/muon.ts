/** muon: a run is started and awaited by two calls. */
import { settings } from "../load.ts";
import { startCounter } from "./counter.ts";
import { measureRuns } from "./steps.ts";

const counter = await startCounter(`postgres://postgres@${settings().address}/postgres`);
await measureRuns(async (id, from) => {
  await counter.count(id).start(from);
  return await counter.count(id).result();
});
