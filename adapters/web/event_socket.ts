/**
 * Buffers the events of a socket until a listener is set.
 *
 * @module
 */

import type { MessageSocketEvents } from "../../runtime/base/http/host.ts";

/**
 * Passes the events of a runtime's socket to the listener of a {@link MessageSocket}. Events that arrive before the
 * listener is set are buffered.
 */
export abstract class EventSocket {
  #listener: MessageSocketEvents | undefined;
  /** Messages that arrived before the listener was set. */
  #early: Uint8Array[] | undefined;
  #end: { readonly code: number; readonly reason: string } | undefined;

  /** Sets the listener. It first receives the buffered events. */
  listen(listener: MessageSocketEvents): void {
    this.#listener = listener;
    const early = this.#early;
    this.#early = undefined;
    for (const data of early ?? []) listener.message(data);
    if (this.#end !== undefined) listener.close(this.#end.code, this.#end.reason);
  }

  /** Whether the close was reported. */
  protected get closed(): boolean {
    return this.#end !== undefined;
  }

  /** Reports a message. */
  protected tellMessage(data: Uint8Array): void {
    if (this.#listener === undefined) (this.#early ??= []).push(data);
    else this.#listener.message(data);
  }

  /** Reports that the send buffer is empty. */
  protected tellDrain(): void {
    this.#listener?.drain();
  }

  /** Reports that the socket is closed. Call it once. */
  protected tellClose(code: number, reason: string): void {
    this.#end = { code, reason };
    this.#listener?.close(code, reason);
  }
}
