/**
 * Connects the bot to a chat system. Checks that the sender is allowed, limits each command's time and output, and
 * sends the output back.
 *
 * @module
 */

import { redact } from "../../runtime/base/log/redact.ts";
import { iterateUntil, untilAborted } from "../../runtime/base/util/async.ts";
import type { Io } from "../cli/command.ts";
import { throwNoStdinError } from "../cli/input.ts";
import { networkReason } from "../process/network_error.ts";
import type { Bot } from "./bot.ts";
import type { ChatAdapter, ChatAdapterContext, ChatMessage } from "./chat_adapter.ts";

/** How long a command may run, in ms. This limit is what ends streams, `--watch` and `--follow`. */
const COMMAND_TIMEOUT = 15_000;
/** The most characters in one reply. Discord accepts 2,000. */
const MAX_REPLY_LENGTH = 1_800;
/** A command is stopped once its output exceeds this many characters. */
const MAX_OUTPUT_LENGTH = 3 * MAX_REPLY_LENGTH;
/** The most messages that are handled at the same time. */
const MAX_CONCURRENT_MESSAGES = 16;
/**
 * The most refused users that are remembered. The bot replies to each with a refusal only once, so that nobody can use
 * up the bot's rate limit.
 */
const MAX_REFUSED_USERS = 1_000;

/** Options of {@link serveChat}. */
export interface ChatOptions {
  /** The bot that runs the text of each message as a command. */
  readonly bot: Pick<Bot, "run">;
  /** The ids of the users who may use the bot. `*` allows everyone. */
  readonly allowed: readonly string[];
  /** The stop signal, clock and log that the chat {@link ChatAdapter} was created with. */
  readonly context: ChatAdapterContext;
}

/** Responds to each message from a chat system, until the messages end or the bot stops. */
export async function serveChat(input: ChatAdapter, { bot, allowed, context }: ChatOptions): Promise<void> {
  const pendingReplies = new Set<Promise<void>>();
  const refusedUsers = new Set<string>();
  const respond = async (message: ChatMessage) => {
    const { user } = message;
    const text = undoChatFormatting(message.text);
    if (allowed.includes(user) || allowed.includes("*")) {
      // Log at most the first three plain words. The arguments after them may hold private data.
      context.log(`${user}: ${/^(?:[\w.-]+(?:\s+|$)){0,3}/.exec(text)![0].trim()}`);
      for (const part of splitIntoReplies(await runAndCaptureOutput(text, { bot, context }))) {
        await input.reply(message, part);
      }
    } else if (!refusedUsers.has(user) && refusedUsers.size < MAX_REFUSED_USERS) {
      refusedUsers.add(user);
      context.log(`${user} is not in --bot_allow`);
      await input.reply(message, `You may not use this bot. Its operator can add you: --bot_allow ${user}`);
    }
  };
  for await (const message of iterateUntil(input.messages(), context.signal)) {
    const pendingReply: Promise<void> = respond(message)
      .catch((error) => context.log(`cannot reply: ${networkReason(error)}`))
      .finally(() => pendingReplies.delete(pendingReply));
    pendingReplies.add(pendingReply);
    if (pendingReplies.size >= MAX_CONCURRENT_MESSAGES) {
      await untilAborted(Promise.race(pendingReplies), context.signal);
    }
  }
  await untilAborted(Promise.all(pendingReplies), context.signal);
}

async function runAndCaptureOutput(
  text: string,
  { bot, context }: Omit<ChatOptions, "allowed">,
): Promise<string> {
  const limitController = new AbortController();
  const timer = context.clock.after(
    COMMAND_TIMEOUT,
    () => limitController.abort(new Error(`stopped after ${COMMAND_TIMEOUT / 1_000} s`)),
  );
  const signal = AbortSignal.any([context.signal, limitController.signal]);
  let output = "";
  const appendOutput = (part: string) => {
    if (signal.aborted) return;
    // Keep only the output since the last "clear screen" sequence, which `--watch` writes before each update.
    output = (output + part).split("\x1b[H\x1b[2J").at(-1)!;
    if (output.length > MAX_OUTPUT_LENGTH) {
      limitController.abort(new Error("the rest is too long for a chat"));
    }
  };
  const io: Io = {
    out: appendOutput,
    err: appendOutput,
    json: false,
    terminal: true,
    width: 100,
    colour: false,
    signal,
    input: throwNoStdinError,
  };
  await untilAborted(bot.run(text, io), signal).catch(() => {});
  timer.cancel();
  // Redact secrets, because everyone in the channel can read the reply, and the chat system stores it.
  const redactedOutput = redact(output).slice(0, MAX_OUTPUT_LENGTH).trimEnd();
  if (!signal.aborted) return redactedOutput || "ok";
  return `${redactedOutput}\n(${limitController.signal.reason?.message ?? "the bot is stopping"})`;
}

/**
 * Undoes the changes that chat programs make to a typed command: code formatting, typographic quotes, and a long dash
 * in place of `--`.
 */
function undoChatFormatting(text: string): string {
  return text.replace(/^(`{1,3})([^`]*)\1$/, "$2")
    .replaceAll(/[“”„]/g, '"')
    .replaceAll(/[‘’]/g, "'")
    .replaceAll(/(?<=\s)—(?=\w)/g, "--");
}

/** Splits a text into replies, between lines if possible. */
function* splitIntoReplies(text: string): Generator<string> {
  let remainingText = text;
  while (remainingText.length > MAX_REPLY_LENGTH) {
    const endIndex = remainingText.lastIndexOf("\n", MAX_REPLY_LENGTH);
    yield remainingText.slice(0, endIndex > 0 ? endIndex : MAX_REPLY_LENGTH).toWellFormed();
    remainingText = remainingText.slice(endIndex > 0 ? endIndex + 1 : MAX_REPLY_LENGTH);
  }
  yield remainingText.toWellFormed();
}
