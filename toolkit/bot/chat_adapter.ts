/**
 * The interface between `muon bot` and a chat system.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";

/** A message that is addressed to the bot. */
export interface ChatMessage {
  /** The id of the author, as `--bot_allow` lists it. It must be an id that users cannot choose themselves. */
  readonly user: string;
  /** The plain text of the message, without the mention of the bot. */
  readonly text: string;
}

/** An adapter for a chat system: it receives messages and sends replies. */
export interface ChatAdapter<M extends ChatMessage = ChatMessage> {
  /** The name of the chat system, such as `slack`. */
  readonly name: string;
  /** Connects, and returns messages until the context's signal is aborted. Throws if a retry would not help. */
  messages(): AsyncIterable<M>;
  /** Responds to a message, in a fixed-width font. The text has at most 1,800 characters. */
  reply(to: M, text: string): Promise<void>;
}

/** The dependencies with which a chat adapter ({@link ChatAdapter}) is created. */
export interface ChatAdapterContext {
  /** Aborted when the bot stops. */
  readonly signal: AbortSignal;
  /** Clock for heartbeats and retries. */
  readonly clock: Clock;
  /** Writes a line to the operator's log. */
  log(text: string): void;
}
