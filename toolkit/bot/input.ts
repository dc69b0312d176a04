/**
 * The interface between `muon bot` and a chat system.
 *
 * @module
 */

import type { Clock } from "../../plugin.ts";

/** A message that is addressed to the bot. */
export interface Message {
  /** Id of its author, as `--bot_allow` lists it. It must be one that people cannot choose themselves. */
  readonly user: string;
  /** Its plain text, without the mention of the bot. */
  readonly text: string;
}

/** A chat system. */
export interface Input<M extends Message = Message> {
  /** Its name: `slack`. */
  readonly name: string;
  /** Connects, and returns messages until the context's signal is aborted. Throws if a retry would not help. */
  messages(): AsyncIterable<M>;
  /** Responds to a message, in a fixed-width font. The text has at most 1,800 characters. */
  reply(to: M, text: string): Promise<void>;
}

/** What an input is created with. */
export interface InputContext {
  /** Aborted when the bot stops. */
  readonly signal: AbortSignal;
  /** Clock for heartbeats and retries. */
  readonly clock: Clock;
  /** Writes a line for the operator. */
  log(text: string): void;
}
