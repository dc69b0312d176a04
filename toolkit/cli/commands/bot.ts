/** `muon bot` */
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { CommandLine } from "../../process/command_line.ts";
import type { OwnFlags } from "../../../plugin.ts";
import { Bot, BOT_NAMESPACE } from "../../bot/bot.ts";
import { serveChat } from "../../bot/chat.ts";
import type { ChatAdapter, ChatAdapterContext } from "../../bot/chat_adapter.ts";
import { runShell } from "../../bot/shell.ts";
import { Catalog } from "../../../web/gateway/catalog.ts";
import { meshExposureOf } from "../../../web/gateway/mesh_exposure.ts";
import { type Exposure, exposureOf } from "../../../web/routing/exposure.ts";
import { openOps, STATS_ADDRESS_FLAG } from "../../serving/ops.ts";
import { defineCommand, listOf, refuseArguments, wrongUse } from "../command.ts";
import { reportBug } from "../internal/errors.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize } from "../view/style.ts";
import { shell } from "../../shell.ts";

const FLAGS = {
  inputs: {
    type: "string",
    help: "terminal, slack, discord or ./FILE, separated by commas",
    default: "terminal",
  },
  bot_allow: { type: "string", help: "Ids of the chat users who may use the bot, or *" },
  expose: { type: "string", help: "Methods besides those with http: shop.*, !shop.payments" },
  allow_changes: { type: "boolean", help: "Let chat users run what may change something" },
  bot_namespace: {
    type: "string",
    help: "The service NAMESPACE.WORD serves the command WORD",
    default: BOT_NAMESPACE,
  },
  slack_token: { type: "string", help: "Bot token, xoxb-…" },
  slack_app_token: { type: "string", help: "App-level token for Socket Mode, xapp-…" },
  slack_url: { type: "string", help: "Slack's API", default: "https://slack.com/api" },
  discord_token: { type: "string", help: "Bot token" },
  discord_url: { type: "string", help: "Discord's API", default: "https://discord.com/api/v10" },
  ...STATS_ADDRESS_FLAG,
} as const satisfies OwnFlags;

export default defineCommand({
  summary: "Runs commands and calls methods from Slack, Discord or an interactive shell",
  usage: "",
  words: [],
  examples: ["bot", "bot --inputs slack --bot_allow U012AB3CD --expose shop.orders"],
  details: "In a chat, write  @muon health  or  @muon orders get id=o1.\n" +
    "Set tokens as variables: MUON_SLACK_TOKEN, MUON_SLACK_APP_TOKEN, MUON_DISCORD_TOKEN.",
  flags: FLAGS,
  logLevel: "warn",
  serves: true,
  needs: "mesh",
  async run(io, commandLine) {
    const { flags, system: { clock } } = commandLine;
    refuseArguments("bot", commandLine.words, (name) => shell`muon bot --inputs ${name}`);
    const inputNames = [...new Set(listOf(flags.inputs))];
    const createBot = (exposure: Exposure, allowsChanges: boolean, isOutsideCaller = false) =>
      new Bot(
        {
          commandLine,
          exposure,
          mayMakeChanges: allowsChanges,
          isOutsideCaller,
          callsAreChanges: true,
          reportBug: (error) => reportBug(io, error),
        },
        flags.bot_namespace,
      );
    const exposure = meshExposureOf(flags.expose, { log: commandLine.log });
    const bot = createBot(exposure, flags.allow_changes, true);
    const allowedUserIds = listOf(flags.bot_allow);
    const endController = new AbortController();
    const signal = AbortSignal.any([io.signal, endController.signal]);
    try {
      const chatInputs = await Promise.all(
        inputNames.filter((inputName) => inputName !== "terminal").map(async (inputName) => {
          const log = (logMessage: string) =>
            io.err(
              `${
                io.json
                  ? jsonLine({ input: inputName, text: logMessage })
                  : sanitize(`${inputName}  ${logMessage}`)
              }\n`,
            );
          const adapterContext = { clock, signal, log };
          return {
            context: adapterContext,
            input: await createChatAdapter(inputName, { line: commandLine, context: adapterContext }),
          };
        }),
      );
      const mesh = await commandLine.mesh();
      await using _ops = await openOps(commandLine, { mesh });
      // Only exclusions need the list of services, so that a shell also opens while the registry is unreachable.
      await using _catalog = flags.expose?.includes("!")
        ? await Catalog.open({ mesh, clock, changed: ({ records }) => exposure.update(records) })
        : undefined;
      const chatPromises = chatInputs.map(async ({ input: chatAdapter, context: adapterContext }) => {
        if (allowedUserIds.length === 0) {
          adapterContext.log("nobody may use the bot yet: write to it, and add your id to --bot_allow");
        }
        await serveChat(chatAdapter, { bot, allowed: allowedUserIds, context: adapterContext });
        return 0;
      });
      if (inputNames.includes("terminal") || inputNames.length === 0) {
        // Only `--expose` restricts the terminal user, who can run every command anyway.
        const terminalBot = createBot(flags.expose === undefined ? exposureOf("*") : exposure, true);
        chatPromises.push(runShell({ ...io, signal }, { bot: terminalBot, line: commandLine }));
      }
      const exitCodes = await Promise.all(chatPromises);
      io.signal.throwIfAborted();
      return Math.max(...exitCodes);
    } finally {
      endController.abort();
    }
  },
});

async function createChatAdapter(
  inputName: string,
  { line: { flags, system }, context }: {
    readonly line: CommandLine<typeof FLAGS>;
    readonly context: ChatAdapterContext;
  },
): Promise<ChatAdapter> {
  const requireToken = (flag: "slack_token" | "slack_app_token" | "discord_token"): string => {
    const token = flags[flag]?.trim() ?? "";
    // Accept only visible ASCII characters: `fetch` would reject any other token with an error that reveals the token.
    if (/^[!-~]+$/.test(token)) return token;
    throw wrongUse(`The input ${inputName} needs a valid --${flag}`, `set MUON_${flag.toUpperCase()}`);
  };
  const readUrlFlag = (flag: "slack_url" | "discord_url"): string => {
    if (/^https?:$/.test(URL.parse(flags[flag])?.protocol ?? "")) return flags[flag];
    throw wrongUse(`--${flag} must be an HTTP URL`, `--${flag} ${FLAGS[flag].default}`);
  };
  if (inputName === "slack") {
    const options = {
      token: requireToken("slack_token"),
      appToken: requireToken("slack_app_token"),
      url: readUrlFlag("slack_url"),
    };
    return (await import("../../bot/slack.ts")).slack(options, context);
  }
  if (inputName === "discord") {
    const options = { token: requireToken("discord_token"), url: readUrlFlag("discord_url") };
    return (await import("../../bot/discord.ts")).discord(options, context);
  }
  if (!/^(?:[./]|[a-z]:[\\/])/i.test(inputName)) {
    throw wrongUse(`There is no input ${inputName}`, "--inputs terminal, slack, discord, or ./my_input.ts");
  }
  try {
    const module = await system.platform.importModule?.(inputName);
    const chatInput = typeof module?.default === "function" ? await module.default(context) : undefined;
    if (typeof chatInput?.messages === "function" && typeof chatInput.reply === "function") return chatInput;
    throw new Error(module === undefined ? "there is no such file" : "it does not export an input");
  } catch (error) {
    throw wrongUse(
      `Cannot load the input ${inputName}: ${MuonError.from(error).detail}`,
      "export default (context) => ({ name, messages, reply })",
    );
  }
}
