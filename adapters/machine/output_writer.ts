/**
 * Writes to stdout and stderr in a way that cannot block or end the process, even if the reader is slow or gone, or the
 * disk is full.
 *
 * @module
 */

import process from "node:process";
import { utf8 } from "../../runtime/base/util/bytes.ts";

/**
 * How many bytes are written to the original descriptor before switching to a non-blocking one. A pipe's buffer holds
 * that many bytes, so these writes do not block.
 */
const PIPE_BUFFER_BYTES = 16_384;
/** The maximum number of bytes that are queued for a slow reader. Further lines are dropped. */
const MAX_QUEUED_BYTES = 1_048_576;
/** Time between two attempts to write to a full pipe, in ms. */
const RETRY_DELAY = 50;
/** How long the exit of the process waits for a slow reader, in ms. */
const EXIT_FLUSH_TIMEOUT = 1_000;

/** Options of {@link outputWriter}. */
export interface OutputWriterOptions {
  /**
   * Writes bytes and returns the number written. Used only for the first bytes of output, because `node:fs` loads
   * slowly on Deno. @default {writeSync}
   */
  readonly write?: (bytes: Uint8Array) => number;
}

/**
 * Returns a function that writes text to stdout or stderr. It does not use the runtime's stream, which is slow to
 * create.
 *
 * The function writes synchronously, unless the reader is slow: then up to 1 MiB is queued, and further lines are
 * dropped. Lines are also dropped while the reader is gone or the disk is full. Once writing works again, a notice says
 * how many lines were lost.
 *
 * @param fd 1 for stdout, 2 for stderr.
 *
 * @example
 * ```ts
 * outputWriter(2)("ready\n");
 * ```
 */
export function outputWriter(fd: 1 | 2, options: OutputWriterOptions = {}): (text: string) => void {
  const output = new Output(fd, options.write);
  return (text) => output.write(text);
}

class Output {
  readonly #fd: 1 | 2;
  #writeBytes: ((bytes: Uint8Array) => number) | undefined;
  #bytesUntilNonBlocking = PIPE_BUFFER_BYTES;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  #lostLines = 0;

  constructor(fd: 1 | 2, write: ((bytes: Uint8Array) => number) | undefined) {
    this.#fd = fd;
    this.#writeBytes = write ?? ((bytes) => process.getBuiltinModule("node:fs").writeSync(fd, bytes));
  }

  write(text: string): void {
    const isJson = text.startsWith("{");
    if (this.#queue.length > 0) {
      if (this.#queuedBytes + text.length > MAX_QUEUED_BYTES) this.#lostLines++;
      else this.#enqueue(utf8(text));
      return;
    }
    if (this.#lostLines > 0) {
      const notice = utf8(lostLinesNotice(this.#lostLines, isJson));
      if (!this.#writeOrQueue(notice)) return void this.#lostLines++;
      this.#lostLines = 0;
    }
    if (!this.#writeOrQueue(utf8(text))) this.#lostLines++;
  }

  /** Writes bytes, or queues them if the output is full. Returns `false` if they are lost. */
  #writeOrQueue(bytes: Uint8Array): boolean {
    let unwrittenBytes = bytes;
    try {
      while (unwrittenBytes.length > 0) {
        unwrittenBytes = unwrittenBytes.subarray(this.#writer(unwrittenBytes.length)(unwrittenBytes));
      }
    } catch (error) {
      if (!isWouldBlock(error)) return false;
      if (this.#queue.length === 0) {
        process.on("exit", this.#flushAtExit);
        setTimeout(this.#flushQueue, RETRY_DELAY).unref();
      }
      this.#enqueue(unwrittenBytes);
    }
    return true;
  }

  #enqueue(bytes: Uint8Array): void {
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
  }

  #writer(length: number): (bytes: Uint8Array) => number {
    if (this.#bytesUntilNonBlocking > 0 && (this.#bytesUntilNonBlocking -= length) <= 0) {
      const fd = openNonBlocking(this.#fd);
      const { writeSync } = process.getBuiltinModule("node:fs");
      // On Deno a socket cannot be made non-blocking without breaking `console.error`.
      this.#writeBytes = (bytes) => writeSync(fd, bytes);
    }
    return this.#writeBytes!;
  }

  readonly #flushQueue = (): void => {
    if (this.#queue.length === 0) return;
    const queuedChunks = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
    process.off("exit", this.#flushAtExit);
    for (const [index, bytes] of queuedChunks.entries()) {
      if (!this.#writeOrQueue(bytes)) this.#lostLines++;
      if (this.#queue.length === 0) continue;
      for (const remainingChunk of queuedChunks.slice(index + 1)) this.#enqueue(remainingChunk);
      return;
    }
  };

  readonly #flushAtExit = (): void => {
    const sleepBuffer = new Int32Array(new SharedArrayBuffer(4));
    for (
      let waitedMs = 0;
      waitedMs < EXIT_FLUSH_TIMEOUT && this.#queue.length > 0;
      waitedMs += RETRY_DELAY / 5
    ) {
      this.#flushQueue();
      if (this.#queue.length > 0) Atomics.wait(sleepBuffer, 0, 0, RETRY_DELAY / 5);
    }
  };
}

/**
 * Returns a descriptor for the same output whose writes fail instead of blocking. Pipes and terminals are reopened,
 * because setting `O_NONBLOCK` on the original descriptor would affect every process that shares it.
 */
function openNonBlocking(fd: 1 | 2): number {
  const { constants, fstatSync, openSync } = process.getBuiltinModule("node:fs");
  try {
    const stat = fstatSync(fd);
    // Keep the descriptor of a regular file: writing to a file does not block, and a second descriptor would have its
    // own file position.
    if (stat.isFile()) return fd;
    if (stat.isFIFO() || stat.isCharacterDevice()) {
      const { O_NOCTTY, O_NONBLOCK, O_WRONLY } = constants;
      return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
    }
  } catch {
    // Reopening failed: this is not Linux, or the pipe belongs to another user.
  }
  // Access the stream to create it: Node and Bun then make its socket or pipe non-blocking.
  void (fd === 1 ? process.stdout : process.stderr);
  return fd;
}

/** Whether a write failed because the reader is slow. */
function isWouldBlock(error: unknown): boolean {
  const { code, name } = error as { readonly code?: string; readonly name?: string };
  return code === "EAGAIN" || name === "WouldBlock";
}

/** Returns the log line that reports how many log lines were lost. */
export function lostLinesNotice(lines: number, isJson: boolean): string {
  return warningLine("log lines were lost, as they could not be written", { lines }, isJson);
}

/** Formats a warning as a log line, for platform code, which has no logger. */
export function warningLine(
  message: string,
  fields: Readonly<Record<string, string | number>>,
  isJson: boolean,
): string {
  const time = new Date().toISOString();
  if (isJson) return `${JSON.stringify({ time, level: "warn", message, ...fields })}\n`;
  const fieldTexts = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
  return `${time.slice(11)} warn  ${message} ${fieldTexts.join(" ")}\n`;
}

/**
 * Keeps the process running after a failed write to stdout or stderr. When the reader is gone, `console.log` on Node
 * and the streams on all runtimes emit an `error` event, which would otherwise end the process.
 */
export function surviveLostOutput(): void {
  if (hasErrorListeners) return;
  hasErrorListeners = true;
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
}

let hasErrorListeners = false;
