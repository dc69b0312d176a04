/** `muon deregister` */
import { checked, defineCommand, wrongUse } from "../command.ts";
import { EXAMPLE_RECORD, readRecord } from "../record.ts";
import { jsonLine } from "../view/json.ts";

export default defineCommand({
  summary: "Takes nodes of a service out of the registry",
  usage: "service JSON",
  words: ["any", "any"],
  examples: [`deregister service ${EXAMPLE_RECORD}`],
  details: "A node that runs comes back with its next renewal, within 20 seconds.",
  needs: "registry",
  changes: true,
  async run(io, commandLine) {
    const record = await readRecord(io, { words: commandLine.words, command: "deregister" });
    const registry = await commandLine.registry();
    if (registry.name === "gossip" && io.guest === undefined) {
      throw wrongUse("With gossip, only a node's own process can deregister it", "stop that process");
    }
    await checked(() => registry.deregister(record), "muon help deregister");
    io.out(io.json ? `${jsonLine({ ok: true })}\n` : "ok\n");
    return 0;
  },
});
