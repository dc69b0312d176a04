/**
 * The bot's adapter for Slack. It uses Socket Mode: the bot connects to Slack, and so needs no public address.
 * Protocol: {@link https://docs.slack.dev/apis/events-api/using-socket-mode | Socket Mode}.
 *
 * @module
 */

import { CommandError } from "../cli/command.ts";
import { objectOrEmpty } from "../dashboard/stats.ts";
import { codeBlock, type Json, JsonSocket, receiveWithReconnect, requestJson } from "./connection.ts";
import type { ChatAdapter, ChatAdapterContext, ChatMessage } from "./chat_adapter.ts";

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
export interface SlackMessage extends ChatMessage {
  /** The id of the channel that the message was sent in. */
  readonly channel: string;
  /** The thread for the reply; `undefined` for a direct message outside of a thread. */
  readonly thread: string | undefined;
}

/** Errors that mean that a token is wrong. */
const TOKEN_ERRORS =
  /^(?:invalid_auth|not_authed|account_inactive|token_\w+|not_allowed_token_type|missing_scope)$/;
/**
 * The most messages that are remembered to detect duplicates. Slack sends a message again if its acknowledgement was
 * lost.
 */
const MAX_SEEN_MESSAGES = 1_000;

/** Creates the chat adapter for Slack. It receives direct messages, and messages that begin with a mention of the bot. */
export function slack(
  { token, appToken, url }: SlackOptions,
  context: ChatAdapterContext,
): ChatAdapter<SlackMessage> {
  const seenMessageKeys = new Set<string>();

  async function callApi(method: string, body: Json = {}): Promise<Json> {
    const needsAppToken = method.startsWith("apps.");
    const headers = { authorization: `Bearer ${needsAppToken ? appToken : token}` };
    const response = await requestJson(`${url}/${method}`, { headers, body, context });
    if (response.body.ok === true) return response.body;
    const error = String(response.body.error ?? `HTTP ${response.status}`);
    if (!TOKEN_ERRORS.test(error)) throw new Error(`${method} failed: ${error}`);
    throw new CommandError(
      `Slack refuses ${needsAppToken ? "--slack_app_token" : "--slack_token"}: ${error}`,
      {
        next: needsAppToken
          ? "use an app-level token (xapp-…) with connections:write"
          : "use a bot token (xoxb-…) with chat:write",
        status: "unauthenticated",
      },
    );
  }

  async function* connect(): AsyncGenerator<SlackMessage> {
    const { user_id: botUserId, user: name } = await callApi("auth.test");
    using socket = new JsonSocket(String((await callApi("apps.connections.open")).url), context);
    for await (const { type, envelope_id, payload } of socket.received) {
      if (envelope_id !== undefined) socket.send({ envelope_id });
      if (type === "hello") context.log(`connected as ${name}`);
      if (type === "disconnect") return;
      if (type !== "events_api") continue;
      const event = objectOrEmpty(objectOrEmpty(payload).event);
      const message = messageOf(event, String(botUserId));
      const key = `${event.channel} ${event.ts}`;
      if (message === undefined || seenMessageKeys.has(key)) continue;
      if (seenMessageKeys.add(key).size > MAX_SEEN_MESSAGES) {
        seenMessageKeys.delete(seenMessageKeys.values().next().value!);
      }
      yield message;
    }
  }

  return {
    name: "slack",
    messages: () => receiveWithReconnect(connect, context),
    async reply({ channel, thread }, text) {
      // Escape Slack's markup. Otherwise `<!channel>` in a service's output would notify everyone.
      const escapedText = text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
      await callApi("chat.postMessage", {
        channel,
        thread_ts: thread,
        text: codeBlock(escapedText),
        unfurl_links: false,
      });
    },
  };
}

function messageOf(event: Json, botUserId: string): SlackMessage | undefined {
  const { type, user, text, channel, channel_type, ts, thread_ts, bot_id, subtype, edited } = event;
  if (typeof user !== "string" || typeof text !== "string" || (bot_id ?? subtype ?? edited) !== undefined) {
    return undefined;
  }
  const isDirect = type === "message" && channel_type === "im";
  const [mention = "", mentionedUserId] = /^\s*<@(\w+)(?:\|[^>]*)?>:?/.exec(text) ?? [];
  if (!isDirect && !(type === "app_mention" && mentionedUserId === botUserId)) return undefined;
  const threadTimestamp = thread_ts ?? (isDirect ? undefined : ts);
  return {
    user,
    text: plainText(text.slice(mention.length)),
    channel: String(channel),
    thread: threadTimestamp?.toString(),
  };
}

/**
 * Removes Slack's markup, to get the text that the user typed. Slack turns names such as `shop.store`, and email
 * addresses, into links.
 */
function plainText(text: string): string {
  return text
    .replaceAll(/<(?:[^<>|]*\|)?([^<>|]*)>/g, "$1")
    .replaceAll("&lt;", "<")
    .replaceAll("&gt;", ">")
    .replaceAll("&amp;", "&")
    .trim();
}
