/**
 * Discord: messages come over its gateway, replies go to its REST API.
 * Protocol: {@link https://discord.com/developers/docs/events/gateway | Gateway}, version 10.
 *
 * @module
 */

import process from "node:process";
import { sleep } from "../../plugin.ts";
import { CommandError } from "../cli/command.ts";
import { VERSION } from "../cli/version.ts";
import { fields } from "../dashboard/stats.ts";
import { codeBlock, type Json, JsonSocket, reconnecting, requestJson } from "./connection.ts";
import type { Input, InputContext, Message } from "./input.ts";

/** Options of {@link discord}. */
export interface DiscordOptions {
  /** The bot's token. */
  readonly token: string;
  /** URL of the REST API. */
  readonly url: string;
}

/** A message in Discord. */
export interface DiscordMessage extends Message {
  /** Its id. */
  readonly id: string;
  /** Its channel. */
  readonly channel: string;
}

const OP = {
  dispatch: 0,
  heartbeat: 1,
  identify: 2,
  resume: 6,
  reconnect: 7,
  invalidSession: 9,
  hello: 10,
  ack: 11,
} as const;
/** GUILD_MESSAGES and DIRECT_MESSAGES. Mentions and direct messages have their text without a privileged intent. */
const INTENTS = 1 << 9 | 1 << 12;
/** Close codes after which a client must not reconnect. */
const FATAL = new Set([4004, 4010, 4011, 4012, 4013, 4014]);
/** Close codes after which a session cannot be resumed. */
const SESSION_OVER = new Set([1000, 4003, 4007, 4009]);

/** Shortest time between the starts of two sessions, in ms. */
const IDENTIFY_GAP = 5_000;

/** Creates the input. It receives direct messages, and messages that begin with a mention of the bot. */
export function discord({ token, url }: DiscordOptions, context: InputContext): Input<DiscordMessage> {
  let session: { readonly id: unknown; readonly url: unknown; readonly self: unknown } | undefined;
  let sequence: unknown = null;
  let identifiedAt = -Infinity;
  const { clock, signal } = context;

  async function call(path: string, body?: Json): Promise<Json> {
    const headers = { authorization: `Bot ${token}`, "user-agent": `DiscordBot (muon, ${VERSION})` };
    const { status, body: result } = await requestJson(url + path, { headers, body, context });
    if (status < 300) return result;
    throw status === 401
      ? refused("HTTP 401")
      : new Error(`${path} failed: ${result.message ?? `HTTP ${status}`}`);
  }

  /** Returns the gateway once a session may start. Discord resets the token of a bot that starts too many. */
  async function gatewayForNewSession(): Promise<unknown> {
    const gap = identifiedAt + IDENTIFY_GAP - clock.now();
    if (gap > 0) await sleep(clock, gap, { signal });
    for (;;) {
      const { url: gateway, session_start_limit: limit } = await call("/gateway/bot");
      const { remaining, reset_after: reset } = fields(limit);
      if (!(Number(remaining) <= 0)) return gateway;
      const wait = Math.max(Number(reset) || 0, IDENTIFY_GAP);
      context.log(`Discord allows no new session today; will connect in ${Math.ceil(wait / 60_000)} min`);
      await sleep(clock, wait, { signal });
    }
  }

  async function* connect(): AsyncGenerator<DiscordMessage> {
    const gateway = session === undefined
      ? await gatewayForNewSession()
      : session.url ?? (await call("/gateway/bot")).url;
    // If the session's own gateway is gone, the next attempt uses the general one.
    const resumed = session;
    session &&= { ...session, url: undefined };
    using socket = new JsonSocket(new URL("?v=10&encoding=json", String(gateway)).href, context);
    let acknowledged = true;
    const beat = () => socket.send({ op: OP.heartbeat, d: sequence });
    for await (const { op, d, s, t } of socket.received) {
      const data = fields(d);
      sequence = s ?? sequence;
      switch (op === OP.dispatch ? t : op) {
        case OP.hello:
          socket.every(Number(data.heartbeat_interval), () => {
            if (!acknowledged) throw new Error("the gateway does not acknowledge heartbeats");
            acknowledged = false;
            beat();
          });
          session = resumed;
          if (session === undefined) {
            sequence = null;
            identifiedAt = clock.now();
            const properties = { os: process.platform, browser: "muon", device: "muon" };
            socket.send({ op: OP.identify, d: { token, intents: INTENTS, properties } });
          } else socket.send({ op: OP.resume, d: { token, session_id: session.id, seq: sequence } });
          break;
        case OP.heartbeat:
          beat();
          break;
        case OP.ack:
          acknowledged = true;
          break;
        case OP.invalidSession:
          if (d !== true) session = undefined;
          return;
        case OP.reconnect:
          return;
        case "READY":
          session = { id: data.session_id, url: data.resume_gateway_url, self: fields(data.user).id };
          context.log(`connected as ${fields(data.user).username}`);
          break;
        case "MESSAGE_CREATE": {
          const message = messageOf(data, session?.self);
          if (message !== undefined) yield message;
        }
      }
    }
    const { closeCode = 0 } = socket;
    if (FATAL.has(closeCode)) throw refused(`close code ${closeCode}`);
    if (SESSION_OVER.has(closeCode)) session = undefined;
  }

  return {
    name: "discord",
    messages: () => reconnecting(connect, context),
    async reply({ id, channel }, text) {
      await call(`/channels/${encodeURIComponent(channel)}/messages`, {
        content: codeBlock(text),
        message_reference: { message_id: id, fail_if_not_exists: false },
        // The text @everyone from a service must notify nobody.
        allowed_mentions: { parse: [] },
      });
    },
  };
}

function messageOf(
  { id, author, content, channel_id, guild_id }: Json,
  self: unknown,
): DiscordMessage | undefined {
  const { id: user, bot } = fields(author);
  if (typeof user !== "string" || typeof content !== "string" || bot === true) return undefined;
  const [mention = "", mentioned = ""] = /^\s*<@!?(\d+)>/.exec(content) ?? [];
  if (guild_id !== undefined && mentioned !== self) return undefined;
  return { user, text: content.slice(mention.length).trim(), id: String(id), channel: String(channel_id) };
}

function refused(reason: string): CommandError {
  return new CommandError(`Discord refuses the bot: ${reason}`, {
    next: "check --discord_token: it is on the page Bot of your application",
    status: "unauthenticated",
  });
}
