/**
 * Connects the bot to a chat: checks who speaks, limits what a command may take, and sends its output back.
 *
 * @module
 */

import { redact } from "../../runtime/system/redact.ts";
import { iterateUntil, untilAborted } from "../../runtime/util/async.ts";
import type { Io } from "../cli/command.ts";
import { noStdin } from "../cli/input.ts";
import { networkReason } from "../process/network_error.ts";
import type { Bot } from "./bot.ts";
import type { Input, InputContext, Message } from "./input.ts";

/** How long a command may run, in ms. It ends streams, `--watch` and `--follow`. */
const TIME_LIMIT = 15_000;
/** Characters in one reply. Discord accepts 2,000. */
const REPLY_LENGTH = 1_800;
/** Characters of output after which a command is ended. */
const OUTPUT_LIMIT = 3 * REPLY_LENGTH;
/** Messages that are handled at the same time. */
const CONCURRENCY = 16;
/** How many refused users are remembered. Each gets one reply, so that nobody can use up the bot's rate limit. */
const REMEMBERED = 1_000;

/** Options of {@link serveChat}. */
export interface ChatOptions {
  /** Runs the messages. */
  readonly bot: Pick<Bot, "run">;
  /** Ids of the users who may use the bot; `*`: everyone. */
  readonly allowed: readonly string[];
  /** The context of the input. */
  readonly context: InputContext;
}

/** Responds to the messages of an input until they end, or the bot stops. */
export async function serveChat(input: Input, { bot, allowed, context }: ChatOptions): Promise<void> {
  const running = new Set<Promise<void>>();
  const refused = new Set<string>();
  const respond = async (message: Message) => {
    const { user } = message;
    const text = asTyped(message.text);
    if (allowed.includes(user) || allowed.includes("*")) {
      // Only the words before the input, which may be private.
      context.log(`${user}: ${/^(?:[\w.-]+(?:\s+|$)){0,3}/.exec(text)![0].trim()}`);
      for (const part of partsOf(await outputOf(text, { bot, context }))) await input.reply(message, part);
    } else if (!refused.has(user) && refused.size < REMEMBERED) {
      refused.add(user);
      context.log(`${user} is not in --bot_allow`);
      await input.reply(message, `You may not use this bot. Its operator can add you: --bot_allow ${user}`);
    }
  };
  for await (const message of iterateUntil(input.messages(), context.signal)) {
    const done: Promise<void> = respond(message)
      .catch((error) => context.log(`cannot reply: ${networkReason(error)}`))
      .finally(() => running.delete(done));
    running.add(done);
    if (running.size >= CONCURRENCY) await untilAborted(Promise.race(running), context.signal);
  }
  await untilAborted(Promise.all(running), context.signal);
}

async function outputOf(text: string, { bot, context }: Omit<ChatOptions, "allowed">): Promise<string> {
  const limit = new AbortController();
  const timer = context.clock.after(
    TIME_LIMIT,
    () => limit.abort(new Error(`stopped after ${TIME_LIMIT / 1_000} s`)),
  );
  const signal = AbortSignal.any([context.signal, limit.signal]);
  let output = "";
  const write = (part: string) => {
    if (signal.aborted) return;
    // --watch clears the screen before each update.
    output = (output + part).split("\x1b[H\x1b[2J").at(-1)!;
    if (output.length > OUTPUT_LIMIT) limit.abort(new Error("the rest is too long for a chat"));
  };
  const io: Io = {
    out: write,
    err: write,
    json: false,
    terminal: true,
    width: 100,
    colour: false,
    signal,
    input: noStdin,
  };
  await untilAborted(bot.run(text, io), signal).catch(() => {});
  timer.cancel();
  // Everyone in the channel reads it, and the chat keeps it.
  const shown = redact(output).slice(0, OUTPUT_LIMIT).trimEnd();
  if (!signal.aborted) return shown || "ok";
  return `${shown}\n(${limit.signal.reason?.message ?? "the bot is stopping"})`;
}

/** Undoes what chat programs do to a command: code formatting, typographic quotes, a dash for `--`. */
function asTyped(text: string): string {
  return text.replace(/^(`{1,3})([^`]*)\1$/, "$2")
    .replaceAll(/[“”„]/g, '"')
    .replaceAll(/[‘’]/g, "'")
    .replaceAll(/(?<=\s)—(?=\w)/g, "--");
}

/** Splits a text into replies, between lines if possible. */
function* partsOf(text: string): Generator<string> {
  let rest = text;
  while (rest.length > REPLY_LENGTH) {
    const end = rest.lastIndexOf("\n", REPLY_LENGTH);
    yield rest.slice(0, end > 0 ? end : REPLY_LENGTH).toWellFormed();
    rest = rest.slice(end > 0 ? end + 1 : REPLY_LENGTH);
  }
  yield rest.toWellFormed();
}
