/**
 * The bot's adapter for Discord. Messages arrive through Discord's gateway, and replies go to its REST API. Protocol:
 * {@link https://discord.com/developers/docs/events/gateway | Gateway}, version 10.
 *
 * @module
 */

import process from "node:process";
import { sleep } from "../../plugin.ts";
import { CommandError } from "../cli/command.ts";
import { VERSION } from "../cli/version.ts";
import { objectOrEmpty } from "../dashboard/stats.ts";
import { codeBlock, type Json, JsonSocket, receiveWithReconnect, requestJson } from "./connection.ts";
import type { ChatAdapter, ChatAdapterContext, ChatMessage } from "./chat_adapter.ts";

/** Options of {@link discord}. */
export interface DiscordOptions {
  /** The bot's token. */
  readonly token: string;
  /** URL of the REST API. */
  readonly url: string;
}

/** A message in Discord. */
export interface DiscordMessage extends ChatMessage {
  /** The id of the message. */
  readonly id: string;
  /** The id of the channel that the message was sent in. */
  readonly channel: string;
}

const OPCODES = {
  dispatch: 0,
  heartbeat: 1,
  identify: 2,
  resume: 6,
  reconnect: 7,
  invalidSession: 9,
  hello: 10,
  ack: 11,
} as const;
/**
 * The gateway intents `GUILD_MESSAGES` and `DIRECT_MESSAGES`. No privileged intent is needed, because Discord always
 * includes the text of mentions and direct messages.
 */
const INTENTS = 1 << 9 | 1 << 12;
/** Close codes after which a client must not reconnect. */
const FATAL_CLOSE_CODES = new Set([4004, 4010, 4011, 4012, 4013, 4014]);
/** Close codes after which a session cannot be resumed. */
const SESSION_ENDING_CLOSE_CODES = new Set([1000, 4003, 4007, 4009]);

/** Shortest time between the starts of two sessions, in ms. */
const MIN_IDENTIFY_INTERVAL = 5_000;

/** Creates the chat adapter for Discord. It receives direct messages, and messages that begin with a mention of the bot. */
export function discord(
  { token, url }: DiscordOptions,
  context: ChatAdapterContext,
): ChatAdapter<DiscordMessage> {
  let session: { readonly id: unknown; readonly url: unknown; readonly self: unknown } | undefined;
  let lastSequenceNumber: unknown = null;
  let identifiedAt = -Infinity;
  const { clock, signal } = context;

  async function callApi(path: string, body?: Json): Promise<Json> {
    const headers = { authorization: `Bot ${token}`, "user-agent": `DiscordBot (muon, ${VERSION})` };
    const { status, body: result } = await requestJson(url + path, { headers, body, context });
    if (status < 300) return result;
    throw status === 401
      ? botRefusedError("HTTP 401")
      : new Error(`${path} failed: ${result.message ?? `HTTP ${status}`}`);
  }

  /**
   * Waits until Discord allows a new session, and returns the gateway's URL. Discord resets the token of a bot that
   * starts too many sessions.
   */
  async function gatewayForNewSession(): Promise<unknown> {
    const remainingDelay = identifiedAt + MIN_IDENTIFY_INTERVAL - clock.now();
    if (remainingDelay > 0) await sleep(clock, remainingDelay, { signal });
    for (;;) {
      const { url: gateway, session_start_limit: limit } = await callApi("/gateway/bot");
      const { remaining, reset_after: resetAfter } = objectOrEmpty(limit);
      if (!(Number(remaining) <= 0)) return gateway;
      const waitMs = Math.max(Number(resetAfter) || 0, MIN_IDENTIFY_INTERVAL);
      context.log(`Discord allows no new session today; will connect in ${Math.ceil(waitMs / 60_000)} min`);
      await sleep(clock, waitMs, { signal });
    }
  }

  async function* connect(): AsyncGenerator<DiscordMessage> {
    const gatewayUrl = session === undefined
      ? await gatewayForNewSession()
      : session.url ?? (await callApi("/gateway/bot")).url;
    // Forget the session's resume URL until the gateway says hello. If that gateway is unreachable, the next attempt
    // then uses the general gateway.
    const sessionToResume = session;
    session &&= { ...session, url: undefined };
    using socket = new JsonSocket(new URL("?v=10&encoding=json", String(gatewayUrl)).href, context);
    let isHeartbeatAcknowledged = true;
    const sendHeartbeat = () => socket.send({ op: OPCODES.heartbeat, d: lastSequenceNumber });
    for await (const { op, d, s, t } of socket.received) {
      const data = objectOrEmpty(d);
      lastSequenceNumber = s ?? lastSequenceNumber;
      switch (op === OPCODES.dispatch ? t : op) {
        case OPCODES.hello:
          socket.every(Number(data.heartbeat_interval), () => {
            if (!isHeartbeatAcknowledged) throw new Error("the gateway does not acknowledge heartbeats");
            isHeartbeatAcknowledged = false;
            sendHeartbeat();
          });
          session = sessionToResume;
          if (session === undefined) {
            lastSequenceNumber = null;
            identifiedAt = clock.now();
            const connectionProperties = { os: process.platform, browser: "muon", device: "muon" };
            socket.send({
              op: OPCODES.identify,
              d: { token, intents: INTENTS, properties: connectionProperties },
            });
          } else {socket.send({
              op: OPCODES.resume,
              d: { token, session_id: session.id, seq: lastSequenceNumber },
            });}
          break;
        case OPCODES.heartbeat:
          sendHeartbeat();
          break;
        case OPCODES.ack:
          isHeartbeatAcknowledged = true;
          break;
        case OPCODES.invalidSession:
          if (d !== true) session = undefined;
          return;
        case OPCODES.reconnect:
          return;
        case "READY":
          session = { id: data.session_id, url: data.resume_gateway_url, self: objectOrEmpty(data.user).id };
          context.log(`connected as ${objectOrEmpty(data.user).username}`);
          break;
        case "MESSAGE_CREATE": {
          const message = messageOf(data, session?.self);
          if (message !== undefined) yield message;
        }
      }
    }
    const { closeCode = 0 } = socket;
    if (FATAL_CLOSE_CODES.has(closeCode)) throw botRefusedError(`close code ${closeCode}`);
    if (SESSION_ENDING_CLOSE_CODES.has(closeCode)) session = undefined;
  }

  return {
    name: "discord",
    messages: () => receiveWithReconnect(connect, context),
    async reply({ id, channel }, text) {
      await callApi(`/channels/${encodeURIComponent(channel)}/messages`, {
        content: codeBlock(text),
        message_reference: { message_id: id, fail_if_not_exists: false },
        // Disable mentions, so that `@everyone` in a service's output notifies nobody.
        allowed_mentions: { parse: [] },
      });
    },
  };
}

function messageOf(
  { id, author, content, channel_id, guild_id }: Json,
  botUserId: unknown,
): DiscordMessage | undefined {
  const { id: user, bot } = objectOrEmpty(author);
  if (typeof user !== "string" || typeof content !== "string" || bot === true) return undefined;
  const [mention = "", mentionedUserId = ""] = /^\s*<@!?(\d+)>/.exec(content) ?? [];
  if (guild_id !== undefined && mentionedUserId !== botUserId) return undefined;
  return { user, text: content.slice(mention.length).trim(), id: String(id), channel: String(channel_id) };
}

function botRefusedError(reason: string): CommandError {
  return new CommandError(`Discord refuses the bot: ${reason}`, {
    next: "check --discord_token: it is on the page Bot of your application",
    status: "unauthenticated",
  });
}
