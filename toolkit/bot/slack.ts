/**
 * Slack, in Socket Mode: the bot connects to Slack, and needs no public address.
 * Protocol: {@link https://docs.slack.dev/apis/events-api/using-socket-mode | Socket Mode}.
 *
 * @module
 */

import { CommandError } from "../cli/command.ts";
import { fields } from "../dashboard/stats.ts";
import { codeBlock, type Json, JsonSocket, reconnecting, requestJson } from "./connection.ts";
import type { Input, InputContext, Message } from "./input.ts";

/** Options of {@link slack}. */
export interface SlackOptions {
  /** Bot token, `xoxb-…`, for replies. */
  readonly token: string;
  /** App-level token, `xapp-…`, for the connection. */
  readonly appToken: string;
  /** URL of the Web API. */
  readonly url: string;
}

/** A message in Slack. */
export interface SlackMessage extends Message {
  /** Its channel. */
  readonly channel: string;
  /** The thread for the reply; `undefined` for a direct message outside of a thread. */
  readonly thread: string | undefined;
}

/** Errors that mean that a token is wrong. */
const REFUSED =
  /^(?:invalid_auth|not_authed|account_inactive|token_\w+|not_allowed_token_type|missing_scope)$/;
/** How many messages are remembered. Slack sends one again if its acknowledgement was lost. */
const REMEMBERED = 1_000;

/** Creates the input. It receives direct messages, and messages that begin with a mention of the bot. */
export function slack({ token, appToken, url }: SlackOptions, context: InputContext): Input<SlackMessage> {
  const seen = new Set<string>();

  async function call(method: string, body: Json = {}): Promise<Json> {
    const isApp = method.startsWith("apps.");
    const headers = { authorization: `Bearer ${isApp ? appToken : token}` };
    const response = await requestJson(`${url}/${method}`, { headers, body, context });
    if (response.body.ok === true) return response.body;
    const error = String(response.body.error ?? `HTTP ${response.status}`);
    if (!REFUSED.test(error)) throw new Error(`${method} failed: ${error}`);
    throw new CommandError(`Slack refuses ${isApp ? "--slack_app_token" : "--slack_token"}: ${error}`, {
      next: isApp
        ? "use an app-level token (xapp-…) with connections:write"
        : "use a bot token (xoxb-…) with chat:write",
      status: "unauthenticated",
    });
  }

  async function* connect(): AsyncGenerator<SlackMessage> {
    const { user_id: self, user: name } = await call("auth.test");
    using socket = new JsonSocket(String((await call("apps.connections.open")).url), context);
    for await (const { type, envelope_id, payload } of socket.received) {
      if (envelope_id !== undefined) socket.send({ envelope_id });
      if (type === "hello") context.log(`connected as ${name}`);
      if (type === "disconnect") return;
      if (type !== "events_api") continue;
      const event = fields(fields(payload).event);
      const message = messageOf(event, String(self));
      const key = `${event.channel} ${event.ts}`;
      if (message === undefined || seen.has(key)) continue;
      if (seen.add(key).size > REMEMBERED) seen.delete(seen.values().next().value!);
      yield message;
    }
  }

  return {
    name: "slack",
    messages: () => reconnecting(connect, context),
    async reply({ channel, thread }, text) {
      // Unescaped, the text <!channel> from a service would notify everyone.
      const escaped = text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
      await call("chat.postMessage", {
        channel,
        thread_ts: thread,
        text: codeBlock(escaped),
        unfurl_links: false,
      });
    },
  };
}

function messageOf(event: Json, self: string): SlackMessage | undefined {
  const { type, user, text, channel, channel_type, ts, thread_ts, bot_id, subtype, edited } = event;
  if (typeof user !== "string" || typeof text !== "string" || (bot_id ?? subtype ?? edited) !== undefined) {
    return undefined;
  }
  const isDirect = type === "message" && channel_type === "im";
  const [mention = "", mentioned] = /^\s*<@(\w+)(?:\|[^>]*)?>:?/.exec(text) ?? [];
  if (!isDirect && !(type === "app_mention" && mentioned === self)) return undefined;
  const thread = thread_ts ?? (isDirect ? undefined : ts);
  return {
    user,
    text: plainText(text.slice(mention.length)),
    channel: String(channel),
    thread: thread?.toString(),
  };
}

/** Returns what the user typed. Slack makes links of names such as `shop.store`, and of mail addresses. */
function plainText(text: string): string {
  return text
    .replaceAll(/<(?:[^<>|]*\|)?([^<>|]*)>/g, "$1")
    .replaceAll("&lt;", "<")
    .replaceAll("&gt;", ">")
    .replaceAll("&amp;", "&")
    .trim();
}
