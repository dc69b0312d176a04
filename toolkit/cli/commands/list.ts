/** `muon list` */
import { BROKER_SERVICE } from "../../../runtime/model/record/record.ts";
import type { Registry } from "../../../plugin.ts";
import { defineCommand, type Io, wrongUse } from "../command.ts";
import { writeNote } from "../errors.ts";
import { allServices, type KnownService, memberOf, methodsOf, nothingIn, unreadableIn } from "../services.ts";
import { jsonLine } from "../view/json.ts";
import { clean, styleOf } from "../view/style.ts";
import { table } from "../view/table.ts";

export default defineCommand({
  summary: "Lists the services that are running",
  usage: "",
  words: [],
  examples: ["list", "list --registry mdns", "list --watch --json"],
  flags: { watch: { type: "boolean", help: "Keep running, and print each start and stop" } },
  details: "In a pipe it prints names, one a line.",
  needs: "registry",
  async run(io, line) {
    const extra = line.words.find((word) => word !== "services");
    if (extra !== undefined) {
      throw wrongUse(`list takes no name, and ${extra} was given`, `muon get ${extra}`);
    }
    const registry = await line.registry();
    const services = await allServices(registry, io.signal);
    const unreadable = unreadableIn(registry);
    if (unreadable !== undefined) writeNote(io, unreadable);
    if (!line.flags.watch) {
      write(io, services, registry);
      return 0;
    }
    if (!io.json) write(io, services, registry);
    await watch(io, registry);
    return 0;
  },
});

function write(io: Io, services: readonly KnownService[], registry: Registry): void {
  if (io.json) {
    const all = services.map(({ name, records }) => ({
      name,
      versions: records.map(({ version, nodes }) => ({ version, nodes: nodes.length })),
      methods: methodsOf(records).map(memberOf),
    }));
    return io.out(`${jsonLine(all)}\n`);
  }
  if (!io.terminal) return io.out(services.map(({ name }) => `${clean(name)}\n`).join(""));
  if (services.length === 0) {
    return io.out(nothingIn(registry));
  }
  const rows = services.map(({ name, records }) => [
    { text: name, colour: "bold" as const },
    records.map(({ version }) => version).join(", "),
    String(records.reduce((sum, { nodes }) => sum + nodes.length, 0)),
    { text: methodsOf(records).map(memberOf).join(" "), colour: "dim" as const },
  ]);
  const columns = [
    "SERVICE",
    "VERSION",
    { title: "NODES", right: true },
    { title: "METHODS", flexible: true },
  ];
  io.out(table(columns, rows, { io }));
}

const WORDS = { create: "started", update: "changed", delete: "stopped" } as const;

/** One line for each change. */
async function watch(io: Io, registry: Registry): Promise<void> {
  const { green, red, dim } = styleOf(io);
  for await (const event of registry.watch({ signal: io.signal })) {
    if (event.type === "sync") {
      if (io.json) { for (const service of event.services) show("create", service); }
      continue;
    }
    show(event.type, event.service);
  }
  io.signal.throwIfAborted();

  function show(
    type: keyof typeof WORDS,
    service: {
      readonly name: string;
      readonly version: string;
      readonly nodes: readonly { readonly id: string; readonly address: string }[];
    },
  ) {
    const { name, version, nodes } = service;
    if (name === BROKER_SERVICE) return;
    const event = WORDS[type];
    if (io.json) {
      return io.out(
        `${jsonLine({ event, name, version, nodes: nodes.map(({ id, address }) => ({ id, address })) })}\n`,
      );
    }
    const paint = type === "delete" ? red : green;
    const where = nodes.map(({ address }) => address).join(", ");
    io.out(`${paint(event)}  ${clean(name)} ${clean(version)}  ${dim(clean(where))}\n`);
  }
}
