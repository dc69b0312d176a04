/** `muon help` */
import { nearest } from "../../../runtime/base/util/suggest.ts";
import { meshFlagsHelpText } from "../../process/command_line.ts";
import {
  type Command,
  type CommandEntry,
  COMMON_FLAGS,
  defineCommand,
  type Io,
  PROXY_FLAGS,
  WORKER_COMMANDS,
  WORKER_FLAGS,
  wrongUse,
} from "../command.ts";
import { COMMANDS, findCommand } from "../commands.ts";
import { commandFlagLines, flagLines } from "../view/flag_lines.ts";
import { jsonLine, printJson } from "../view/json.ts";
import { styleOf } from "../view/style.ts";

export default defineCommand({
  summary: "Shows what a command takes",
  usage: "[COMMAND | flags]",
  words: ["command"],
  examples: ["help call", "help flags"],
  needs: "nothing",
  async run(io, commandLine) {
    const [helpTopic] = commandLine.words;
    if (helpTopic === undefined) await showAllCommands(io);
    else if (helpTopic === "flags") {
      const proxyFlagsHelp = flagLines(PROXY_FLAGS).map((flagLine) => `  ${flagLine}\n`).join("");
      const workerFlagsHelp = `For a Cloudflare Worker, with ${WORKER_COMMANDS.join(", ")}:\n  ${
        flagLines(WORKER_FLAGS)[0]
      }\n`;
      const flagsHelpText =
        `${await meshFlagsHelpText()}\nFor services that this machine cannot reach:\n${proxyFlagsHelp}\n${workerFlagsHelp}`;
      io.out(io.json ? `${jsonLine({ text: flagsHelpText })}\n` : flagsHelpText);
    } else await showCommandHelp(io, helpTopic);
    return 0;
  },
});

async function showAllCommands(io: Io): Promise<void> {
  const commands = await Promise.all(
    COMMANDS.map(async (commandEntry) => ({
      entry: commandEntry,
      command: (await commandEntry.load()).default,
    })),
  );
  if (io.json) {
    return printJson(
      io,
      commands.map(({ entry: commandEntry, command }) => commandJsonOf(commandEntry, command)),
    );
  }
  const { bold, dim } = styleOf(io);
  const usageTexts = commands.map(({ entry: { name }, command: { usage } }) => `${name} ${usage}`.trimEnd());
  const usageWidth = Math.max(...usageTexts.map((usage) => usage.length));
  io.out("muon COMMAND [FLAGS]\n\n");
  for (const [index, { entry: { name }, command: { summary } }] of commands.entries()) {
    io.out(`  ${usageTexts[index]!.padEnd(usageWidth).replace(name, bold(name))}  ${dim(summary)}\n`);
  }
  io.out(
    "\nmuon help COMMAND: its flags, with examples.   muon help flags: registry, TLS, timeouts and the rest.\n",
  );
}

/** Prints the help of one command. */
export async function showCommandHelp(io: Io, commandName: string): Promise<void> {
  const commandEntry = findCommand(commandName);
  if (commandEntry === undefined) {
    const suggestedCommandName = nearest(commandName, COMMANDS.map(({ name }) => name));
    throw wrongUse(
      `There is no command ${commandName}${
        suggestedCommandName === undefined ? "" : `; did you mean ${suggestedCommandName}?`
      }`,
      "muon help",
    );
  }
  const { default: command } = await commandEntry.load();
  if (io.json) return printJson(io, commandJsonOf(commandEntry, command));
  const { summary, usage, details, examples } = command;
  const { bold, dim } = styleOf(io);
  io.out(`${bold(`muon ${commandEntry.name}`)}${usage === "" ? "" : ` ${usage}`}\n\n${summary}.\n`);
  if (details !== undefined) io.out(`${details}\n`);
  if (commandEntry.aliases) {
    io.out(`Also: ${commandEntry.aliases.map((alias) => `muon ${alias}`).join(", ")}\n`);
  }
  const flagHelpLines = commandFlagLines(command);
  io.out(`\n${dim("Flags")}\n${flagHelpLines.map((flagLine) => `  ${flagLine}\n`).join("")}`);
  io.out("  and those of muon help flags\n");
  io.out(`\n${dim("Examples")}\n${examples.map((example) => `  muon ${example}\n`).join("")}`);
}

function commandJsonOf({ name, aliases = [] }: CommandEntry, { summary, usage, flags, examples }: Command) {
  return { name, aliases, summary, usage, flags: { ...flags, ...COMMON_FLAGS }, examples };
}
