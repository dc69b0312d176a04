/** `muon register` */
import { checked, defineCommand, wrongUse } from "../command.ts";
import { EXAMPLE_RECORD, readRecord } from "../record.ts";
import { jsonLine } from "../view/json.ts";

/** The time to live of a record if `--register_ttl` is not set, in ms. */
const DEFAULT_TTL = 60_000;
/** Registries in which a record lives only as long as the process that registered it. */
const PROCESS_BOUND_REGISTRIES = new Set(["gossip", "mdns", "memory", "nats"]);

export default defineCommand({
  summary: "Registers a service that cannot do so itself",
  usage: "service JSON",
  words: ["any", "any"],
  examples: [`register service ${EXAMPLE_RECORD}`, "register service @record.json --register_ttl 1h"],
  serviceFlags: ["register_ttl"],
  details: "The record ends after --register_ttl (default: 60s) unless it is registered again.",
  needs: "registry",
  changes: true,
  async run(io, commandLine) {
    const record = await readRecord(io, { words: commandLine.words, command: "register" });
    const registry = await commandLine.registry();
    if (PROCESS_BOUND_REGISTRIES.has(registry.name) && io.guest === undefined) {
      throw wrongUse(
        `The ${registry.name} registry stores nothing: the record would end with this command`,
        "muon sidecar --server_name NAME --server_address HOST:PORT keeps a program registered",
      );
    }
    const ttl = commandLine.options.registerTtl ?? DEFAULT_TTL;
    await checked(() => registry.register(record, { ttl, detached: true }), "muon help register");
    const expiresAt = new Date(commandLine.system.clock.wall() + ttl).toISOString();
    io.out(io.json ? `${jsonLine({ ok: true, until: expiresAt })}\n` : "ok\n");
    return 0;
  },
});
