/**
 * The output of `muon` without a command: the list of commands, the running services, and what to try next.
 *
 * @module
 */

import { countText } from "../view/count.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { Io } from "../command.ts";
import { COMMANDS } from "../commands.ts";
import { failureOf } from "./errors.ts";
import { allServices, type KnownService } from "../services.ts";
import { VERSION } from "../version.ts";
import { printJson } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";

/** Prints the overview, and returns the exit code. */
export async function printOverview(io: Io, commandLine: CommandLine): Promise<number> {
  const { bold, dim } = styleOf(io);
  const registry = await commandLine.registry();
  const registryLabel = `registry ${registry.name}`;
  let services: readonly KnownService[] = [];
  let registryErrorMessage: string | undefined;
  try {
    services = await allServices(registry, io.signal);
  } catch (error) {
    io.signal.throwIfAborted();
    if (io.json) throw error;
    registryErrorMessage = failureOf(error)?.detail ?? String(error);
  }
  const nodeCount =
    new Set(services.flatMap(({ records }) => records.flatMap((record) => record.nodes))).size;
  if (io.json) {
    const commandNames = COMMANDS.map(({ name }) => name);
    printJson(io, {
      version: VERSION,
      registry: registry.name,
      services: services.length,
      nodes: nodeCount,
      commands: commandNames,
    });
    return 0;
  }
  const commandsByGroup = Map.groupBy(
    COMMANDS.filter(({ group }) => group !== undefined),
    ({ group }) => group!,
  );
  const commandGroupLines = [...commandsByGroup].map(([group, groupCommands]) =>
    `  ${dim(group.padEnd(10))}${groupCommands.map(({ name }) => name).join("  ")}`
  );
  io.out(
    `${bold(`muon ${VERSION}`)}: services that find, call and explain each other\n\n${
      commandGroupLines.join("\n")
    }\n\n`,
  );
  const [firstService] = services;
  if (registryErrorMessage !== undefined) {
    io.out(
      `The ${registryLabel} cannot be read: ${sanitize(registryErrorMessage)}\nTry  ${bold("muon doctor")}\n`,
    );
  } else if (firstService === undefined) {
    io.out(
      `Nothing is running here (${registryLabel}).\n` +
        `Create a service:  ${bold("muon new hello")}   Or name the registry that yours use:  ${
          bold("muon --registry mdns")
        }\n`,
    );
  } else {
    io.out(
      `Here: ${countText(services.length, "service")} on ${
        countText(nodeCount, "node")
      } (${registryLabel}). ` +
        `Try  ${bold(`muon get ${sanitize(firstService.name)}`)}  or  ${bold("muon web")}\n`,
    );
  }
  io.out(
    `${bold("muon help COMMAND")}: what it takes.   ${
      bold("muon help flags")
    }: registry, TLS, timeouts and the rest.\n`,
  );
  return registryErrorMessage === undefined ? 0 : 1;
}
