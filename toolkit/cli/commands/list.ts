/** `muon list` */
import { BROKER_SERVICE } from "../../../runtime/base/model/record/record.ts";
import type { Registry } from "../../../plugin.ts";
import { defineCommand, type Io, refuseArguments } from "../command.ts";
import { writeNote } from "../internal/errors.ts";
import {
  allServices,
  emptyRegistryText,
  type KnownService,
  methodNameOf,
  methodsOf,
  unreadableRecordText,
} from "../services.ts";
import { printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { formatTable } from "../view/table.ts";
import { shell } from "../../shell.ts";

export default defineCommand({
  summary: "Lists the services that are running",
  usage: "",
  words: [],
  examples: ["list", "list --registry mdns", "list --watch --json"],
  flags: { watch: { type: "boolean", help: "Keep running, and print each start and stop" } },
  details: "In a pipe it prints names, one a line.",
  needs: "registry",
  async run(io, commandLine) {
    const unexpectedArguments = commandLine.words.filter((argument) => argument !== "services");
    refuseArguments("list", unexpectedArguments, (name) => shell`muon get ${name}`);
    const registry = await commandLine.registry();
    const services = await allServices(registry, io.signal);
    const unreadableRecordMessage = unreadableRecordText(registry);
    if (unreadableRecordMessage !== undefined) writeNote(io, unreadableRecordMessage);
    if (!commandLine.flags.watch) {
      printServices(io, services, registry);
      return 0;
    }
    if (!io.json) printServices(io, services, registry);
    await watchRegistry(io, registry);
    return 0;
  },
});

function printServices(io: Io, services: readonly KnownService[], registry: Registry): void {
  if (io.json) {
    const serviceSummaries = services.map(({ name, records }) => ({
      name,
      versions: records.map(({ version, nodes }) => ({ version, nodes: nodes.length })),
      methods: methodsOf(records).map(methodNameOf),
    }));
    return printJson(io, serviceSummaries);
  }
  if (!io.terminal) return io.out(services.map(({ name }) => `${sanitize(name)}\n`).join(""));
  if (services.length === 0) {
    return io.out(emptyRegistryText(registry));
  }
  const tableRows = services.map(({ name, records }) => [
    { text: name, colour: "bold" as const },
    records.map(({ version }) => version).join(", "),
    String(records.reduce((sum, { nodes }) => sum + nodes.length, 0)),
    { text: methodsOf(records).map(methodNameOf).join(" "), colour: "dim" as const },
  ]);
  const columns = [
    "SERVICE",
    "VERSION",
    { title: "NODES", right: true },
    { title: "METHODS", flexible: true },
  ];
  io.out(formatTable(columns, tableRows, { io }));
}

const EVENT_LABELS = { create: "started", update: "changed", delete: "stopped" } as const;

/** Watches the registry, and prints one line for each change. */
async function watchRegistry(io: Io, registry: Registry): Promise<void> {
  const { green, red, dim } = styleOf(io);
  for await (const event of registry.watch({ signal: io.signal })) {
    if (event.type === "sync") {
      if (io.json) { for (const service of event.services) printChange("create", service); }
      continue;
    }
    printChange(event.type, event.service);
  }
  io.signal.throwIfAborted();

  function printChange(
    changeType: keyof typeof EVENT_LABELS,
    service: {
      readonly name: string;
      readonly version: string;
      readonly nodes: readonly { readonly id: string; readonly address: string }[];
    },
  ) {
    const { name, version, nodes } = service;
    if (name === BROKER_SERVICE) return;
    const eventLabel = EVENT_LABELS[changeType];
    if (io.json) {
      return printJson(io, {
        event: eventLabel,
        name,
        version,
        nodes: nodes.map(({ id, address }) => ({ id, address })),
      });
    }
    const colourize = changeType === "delete" ? red : green;
    const addressListText = nodes.map(({ address }) => address).join(", ");
    io.out(
      `${colourize(eventLabel)}  ${sanitize(name)} ${sanitize(version)}  ${dim(sanitize(addressListText))}\n`,
    );
  }
}
