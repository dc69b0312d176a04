/**
 * Writes to stdout and stderr. Neither a slow or missing reader nor a full disk can block or end the process.
 *
 * @module
 */

import process from "node:process";
import { utf8 } from "../../runtime/util/bytes.ts";

/** Number of bytes written to the original descriptor. A pipe has room for that many, so these writes do not block. */
const UNGUARDED = 16_384;
/** Maximum number of bytes that wait for a slow reader. Later lines are lost. */
const MOST_WAITING = 1_048_576;
/** Time between two attempts to write to a full pipe, in ms. */
const RETRY = 50;
/** How long the exit of the process waits for a slow reader, in ms. */
const LAST_WAIT = 1_000;

/** Options of {@link outputWriter}. */
export interface OutputWriterOptions {
  /**
   * Writes bytes and returns how many. Used for the first bytes, as `node:fs` loads slowly on Deno. @default
   * {writeSync}
   */
  readonly write?: (bytes: Uint8Array) => number;
}

/**
 * Returns a function that writes text to stdout or stderr. It does not use the runtime's stream, which is slow to
 * create.
 *
 * It writes before it returns, unless the reader is slow: then up to 1 MiB waits, and later lines are lost. Lines are
 * also lost while the reader is gone or the disk is full. The next line that can be written says how many.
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
  #write: ((bytes: Uint8Array) => number) | undefined;
  #unguarded = UNGUARDED;
  #waiting: Uint8Array[] = [];
  #size = 0;
  #lost = 0;

  constructor(fd: 1 | 2, write: ((bytes: Uint8Array) => number) | undefined) {
    this.#fd = fd;
    this.#write = write ?? ((bytes) => process.getBuiltinModule("node:fs").writeSync(fd, bytes));
  }

  write(text: string): void {
    const json = text.startsWith("{");
    if (this.#waiting.length > 0) {
      if (this.#size + text.length > MOST_WAITING) this.#lost++;
      else this.#wait(utf8(text));
      return;
    }
    if (this.#lost > 0) {
      const note = utf8(lostNote(this.#lost, json));
      if (!this.#send(note)) return void this.#lost++;
      this.#lost = 0;
    }
    if (!this.#send(utf8(text))) this.#lost++;
  }

  /** Writes bytes, or queues them if the output is full. Returns `false` if they are lost. */
  #send(bytes: Uint8Array): boolean {
    let rest = bytes;
    try {
      while (rest.length > 0) rest = rest.subarray(this.#writer(rest.length)(rest));
    } catch (error) {
      if (!isFull(error)) return false;
      if (this.#waiting.length === 0) {
        process.on("exit", this.#flushAtExit);
        setTimeout(this.#flush, RETRY).unref();
      }
      this.#wait(rest);
    }
    return true;
  }

  #wait(bytes: Uint8Array): void {
    this.#waiting.push(bytes);
    this.#size += bytes.length;
  }

  #writer(length: number): (bytes: Uint8Array) => number {
    if (this.#unguarded > 0 && (this.#unguarded -= length) <= 0) {
      const fd = nonBlocking(this.#fd);
      const { writeSync } = process.getBuiltinModule("node:fs");
      // On Deno a socket cannot be made non-blocking without breaking `console.error`.
      this.#write = (bytes) => writeSync(fd, bytes);
    }
    return this.#write!;
  }

  readonly #flush = (): void => {
    if (this.#waiting.length === 0) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#size = 0;
    process.off("exit", this.#flushAtExit);
    for (const [index, bytes] of waiting.entries()) {
      if (!this.#send(bytes)) this.#lost++;
      if (this.#waiting.length === 0) continue;
      for (const later of waiting.slice(index + 1)) this.#wait(later);
      return;
    }
  };

  readonly #flushAtExit = (): void => {
    const pause = new Int32Array(new SharedArrayBuffer(4));
    for (let waited = 0; waited < LAST_WAIT && this.#waiting.length > 0; waited += RETRY / 5) {
      this.#flush();
      if (this.#waiting.length > 0) Atomics.wait(pause, 0, 0, RETRY / 5);
    }
  };
}

/**
 * Returns a descriptor for the same output whose writes fail instead of blocking. Pipes and terminals are opened again:
 * setting the flag on the original descriptor would change it for every process that shares it.
 */
function nonBlocking(fd: 1 | 2): number {
  const { constants, fstatSync, openSync } = process.getBuiltinModule("node:fs");
  try {
    const stat = fstatSync(fd);
    // Writing to a file does not block, and a second descriptor would have a position of its own.
    if (stat.isFile()) return fd;
    if (stat.isFIFO() || stat.isCharacterDevice()) {
      const { O_NOCTTY, O_NONBLOCK, O_WRONLY } = constants;
      return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY);
    }
  } catch {
    // Not Linux, or the pipe belongs to another user.
  }
  // Node and Bun make sockets and pipes non-blocking when they create the stream.
  void (fd === 1 ? process.stdout : process.stderr);
  return fd;
}

/** Whether a write failed because the reader is slow. */
function isFull(error: unknown): boolean {
  const { code, name } = error as { readonly code?: string; readonly name?: string };
  return code === "EAGAIN" || name === "WouldBlock";
}

/** Returns the log line that says how many were lost. */
export function lostNote(lines: number, json: boolean): string {
  return warningLine("log lines were lost, as they could not be written", { lines }, json);
}

/** Formats a warning of the platform, which has no logger. */
export function warningLine(
  message: string,
  fields: Readonly<Record<string, string | number>>,
  json: boolean,
): string {
  const time = new Date().toISOString();
  if (json) return `${JSON.stringify({ time, level: "warn", message, ...fields })}\n`;
  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
  return `${time.slice(11)} warn  ${message} ${pairs.join(" ")}\n`;
}

/**
 * Keeps the process running after a failed write to stdout or stderr. When the reader is gone, `console.log` on Node
 * and the streams on all runtimes emit an `error` event, which would otherwise end the process.
 */
export function surviveLostOutput(): void {
  if (guarded) return;
  guarded = true;
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
}

let guarded = false;
