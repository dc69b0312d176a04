/**
 * Buffers the messages of a stream between their sender and their reader.
 *
 * @module
 */

/** Number of buffered bytes at which the sender must wait. */
const MAX_BUFFERED_BYTES = 65_536;

/**
 * A queue of messages with backpressure. One side pushes messages, and the other side reads them. It can be read only
 * once.
 */
export class MessageQueue implements AsyncIterable<Uint8Array> {
  readonly #onClosed: (isEarly: boolean) => void;
  readonly #queuedMessages: Uint8Array[] = [];
  #queuedBytes = 0;
  #outcome: { readonly error: unknown } | undefined;
  /** Wakes the reader. */
  #wakeReader: (() => void) | undefined;
  /** Resolves when the sender may continue. */
  #whenWritable: PromiseWithResolvers<void> | undefined;

  /**
   * @param onClosed Called when the reader has stopped reading. `isEarly` is true if it stopped before the end of the
   *   stream.
   */
  constructor(onClosed: (isEarly: boolean) => void) {
    this.#onClosed = onClosed;
  }

  /** Adds a copy of a message to the queue. If a promise is returned, wait for it before you push more. */
  push(message: Uint8Array): Promise<void> | undefined {
    if (this.#outcome !== undefined) return undefined;
    // Copy with the constructor, because `Buffer.slice` would share the memory.
    this.#queuedMessages.push(new Uint8Array(message));
    this.#queuedBytes += message.length;
    this.#wakeReader?.();
    if (this.#queuedBytes < MAX_BUFFERED_BYTES) return undefined;
    return (this.#whenWritable ??= Promise.withResolvers()).promise;
  }

  /** Ends the stream after the queued messages. If an error is given, the reader gets it after the last message. */
  end(error?: unknown): void {
    this.#outcome ??= { error };
    this.#wakeReader?.();
  }

  /** Ends the stream at once, and drops the queued messages. */
  abort(error: unknown): void {
    this.#queuedMessages.length = 0;
    this.end(error);
    this.#resumeSender();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void> {
    try {
      for (;;) {
        const message = this.#queuedMessages[0];
        if (message !== undefined) {
          yield message;
          // Remove the message only now: by requesting the next message, the reader shows that it has sent this one.
          if (this.#queuedMessages[0] === message) this.#queuedMessages.shift();
          this.#queuedBytes -= message.length;
          if (this.#queuedBytes < MAX_BUFFERED_BYTES) this.#resumeSender();
        } else if (this.#outcome === undefined) {
          const { promise, resolve } = Promise.withResolvers<void>();
          this.#wakeReader = resolve;
          await promise;
        } else if (this.#outcome.error === undefined) return;
        else throw this.#outcome.error;
      }
    } finally {
      const isEarly = this.#outcome === undefined || this.#queuedMessages.length > 0;
      this.abort(undefined);
      this.#onClosed(isEarly);
    }
  }

  #resumeSender(): void {
    this.#whenWritable?.resolve();
    this.#whenWritable = undefined;
  }
}
