/**
 * The connection to one memcached server. Commands are pipelined, and none is sent twice.
 *
 * @module
 */

import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import { timeToSend } from "../../../runtime/engine_support/silence.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import { deadlineIn } from "../../../runtime/mesh/phases.ts";
import type { Timer } from "../../../runtime/system/clock.ts";
import type { ByteSocket } from "../../../runtime/system/host.ts";
import type { DialTlsOptions, System } from "../../../runtime/system/platform.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { utf8, utf8Into } from "../../../runtime/util/bytes.ts";
import type { KvOptions } from "../../../os/store/kv.ts";
import { type Reply, ReplyParser } from "./replies.ts";

/** A connection that owes a reply, and sends nothing for one to two times this long, is given up. In ms. */
const SILENCE = 2_000;
/** What TLS says about certificates. Another attempt would not help. */
const UNTRUSTED = /certificate|altnames|\bSSL|InvalidContentType/i;
const TOO_OLD = "muon needs version 1.6.10 or later";

/** Options of {@link MemcachedLink}. */
export interface LinkOptions {
  /** The server: `host:port`. */
  readonly server: string;
  /** `undefined`: plain TCP. */
  readonly tls: DialTlsOptions | undefined;
  /** `USER PASSWORD`; `undefined`: none. */
  readonly login: string | undefined;
  /** The key that a new connection writes, to find out whether the server has all that is needed. */
  readonly probe: string;
  /** Maximum size of a value that is read, in bytes. */
  readonly maxValue: number;
  /** Clock and sockets. */
  readonly system: System;
}

/** A command. */
export interface Command {
  /** Its line, without the line end. */
  readonly line: string;
  /** The data after the line. @default {none} */
  readonly value?: Uint8Array;
  /** Whether it changes something. @default {false} */
  readonly writes?: boolean;
}

type Fail = (failure: Failure, reason: string) => EngineError;

interface Waiting {
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: EngineError) => void;
  readonly command: Command;
  readonly options: KvOptions | undefined;
}

/** Connects when a command needs it, and again after the connection was lost. */
export class MemcachedLink implements Disposable {
  /** The server: `host:port`. */
  readonly server: string;
  readonly #options: LinkOptions;
  readonly #closing = new AbortController();
  #connection: Connection | undefined;
  #connecting: Promise<Connection> | undefined;

  constructor(options: LinkOptions) {
    this.server = options.server;
    this.#options = options;
  }

  /** Returns an error of this server. */
  readonly error: Fail = (failure, reason) =>
    new EngineError(failure, reason, { engine: "memcached", servers: this.server });

  /**
   * Sends a command, unless the signal is aborted before there is a connection.
   *
   * @throws {EngineError} If the server cannot be reached, or replies with an error.
   */
  send(command: Command, options?: KvOptions): Promise<Reply> {
    if (this.#connection?.isOpen) return this.#connection.send(command, options).then(this.#checked);
    return untilAborted(this.#connecting ??= this.#connect(), options?.signal)
      .then((connection) => connection.send(command, options)).then(this.#checked);
  }

  readonly #checked = (reply: Reply): Reply => {
    if (reply.code.length === 2) return reply;
    const isFull = /out of memory|too large/i.test(reply.reason);
    throw this.error(isFull ? "full" : "refused", `${reply.code} ${reply.reason}`.trim());
  };

  [Symbol.dispose](): void {
    this.#closing.abort();
    this.#connection?.end("the store is closed");
  }

  async #connect(): Promise<Connection> {
    const { server, tls, system: { clock, platform } } = this.#options;
    using deadline = deadlineIn(clock, 2 * SILENCE);
    const signal = AbortSignal.any([deadline.signal, this.#closing.signal]);
    let connection: Connection | undefined;
    try {
      const socket = await platform.dialSocket!(server, { tls, signal });
      connection = new Connection(socket, this.#options, this.error);
      await untilAborted(this.#greet(connection), signal);
      return this.#connection = connection;
    } catch (error) {
      connection?.end("it was not accepted");
      if (error instanceof EngineError) throw error;
      if (this.#closing.signal.aborted) throw this.error("unreachable", "the store is closed");
      const reason = signal.aborted
        ? `no response within ${2 * SILENCE} ms`
        : error instanceof MuonError
        ? error.detail
        : messageOf(error);
      throw this.error(UNTRUSTED.test(reason) ? "refused" : "unreachable", reason);
    } finally {
      this.#connecting = undefined;
    }
  }

  async #greet(connection: Connection): Promise<void> {
    const { login, probe, tls } = this.#options;
    const first = await connection.send({ line: `mg ${probe}` }).catch((error: EngineError) => {
      if (error.failure !== "unreachable") throw error;
      const need = tls === undefined ? "TLS (?tls=true)" : "a client certificate (--tls_cert_file)";
      throw this.error(
        "unreachable",
        `it takes a connection, but no command. It may be overloaded, or demand ${need}, or SASL, which muon lacks`,
      );
    });
    if (first.code === "ERROR") throw this.error("refused", TOO_OLD);
    // A login looks like a write. A server that has not asked for it would store the password for all to read.
    if (first.reason === "unauthenticated") {
      if (login === undefined) throw this.error("login", "it needs a login: memcached://USER:PASSWORD@HOST");
      const value = utf8(login);
      const { code } = await connection.send({ line: `set login 0 -1 ${value.length}`, value });
      if (code !== "STORED") throw this.error("login", "it refuses the user or the password");
    }
    const { code, cas } = await connection.send({ line: `ms ${probe} 0 c T-1`, value: new Uint8Array() });
    // A full server can still be read.
    if (code === "SERVER_ERROR" || cas > 0) return;
    throw this.error(
      "refused",
      code === "HD" ? "it has no revisions: start it without --disable-cas" : TOO_OLD,
    );
  }
}

class Connection {
  isOpen = true;
  readonly #socket: ByteSocket;
  readonly #system: System;
  readonly #fail: Fail;
  /** The commands without a reply: those of `#older` from its end, then those of `#newer`. */
  #older: Waiting[] = [];
  #newer: Waiting[] = [];
  /** What is sent at the end of this turn. */
  #unsent: Command[] = [];
  #hasHeard = false;
  /** For how long the checks have heard nothing, in ms. */
  #silentFor = 0;
  #timer: Timer | undefined;

  constructor(socket: ByteSocket, { system, maxValue }: LinkOptions, fail: Fail) {
    this.#socket = socket;
    this.#system = system;
    this.#fail = fail;
    const parser = new ReplyParser(maxValue, (reply) => this.#received(reply));
    socket.listen({
      data: (chunk) => {
        this.#hasHeard = true;
        try {
          parser.push(chunk);
        } catch (error) {
          this.end(messageOf(error), "refused");
        }
        // An idle connection lets the process end.
        if (this.#isIdle) socket.hold?.(false);
      },
      drain() {},
      close: (reason) => this.end(reason),
    });
  }

  send(command: Command, options?: KvOptions): Promise<Reply> {
    if (!this.isOpen) return Promise.reject(this.#fail("unreachable", "the connection is lost"));
    if (this.#unsent.push(command) === 1) this.#system.platform.endOfTurn(this.#flush);
    return new Promise((resolve, reject) => this.#newer.push({ resolve, reject, command, options }));
  }

  /** Closes it, and fails the commands that have no reply. */
  end(reason: string, failure: Failure = "unreachable"): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#timer?.cancel();
    this.#socket.terminate();
    for (const { reject, command } of [...this.#older.splice(0), ...this.#newer.splice(0)]) {
      reject(this.#fail(command.writes ? "unknown" : failure, reason));
    }
  }

  get #isIdle(): boolean {
    return this.#older.length + this.#newer.length === 0;
  }

  readonly #flush = (): void => {
    const commands = this.#unsent;
    this.#unsent = [];
    if (!this.isOpen) return;
    this.#socket.hold?.(true);
    this.#socket.send(encode(commands));
    if (this.#timer !== undefined) return;
    // The first period counts as heard, as do those in which the connection was idle.
    this.#hasHeard = true;
    this.#timer = this.#system.clock.after(SILENCE, this.#check);
  };

  readonly #check = (): void => {
    this.#timer = undefined;
    if (this.#isIdle) return;
    this.#silentFor = this.#hasHeard ? 0 : this.#silentFor + SILENCE;
    const oldest = this.#older.at(-1) ?? this.#newer[0]!;
    if (this.#silentFor > timeToSend(oldest.command.value?.length ?? 0)) {
      return this.end(`no response within ${this.#silentFor} ms`);
    }
    for (const { options } of [...this.#older, ...this.#newer]) options?.progressed?.();
    this.#hasHeard = false;
    // After a stall of this process, timers run before the replies that have arrived are read.
    this.#timer = this.#system.clock.after(
      SILENCE,
      () => this.#timer = this.#system.clock.after(1, this.#check),
    );
  };

  #received(reply: Reply): void {
    if (this.#older.length === 0) [this.#older, this.#newer] = [this.#newer.reverse(), this.#older];
    const waiting = this.#older.pop();
    if (waiting === undefined) throw new SyntaxError("it has sent a reply to no command");
    waiting.resolve(reply);
    // The server may take the data of a command that it has not understood for further commands.
    if (reply.code === "ERROR" || reply.code === "CLIENT_ERROR" && reply.reason !== "unauthenticated") {
      this.end("it has not understood another command");
    }
  }
}

function encode(commands: readonly Command[]): Uint8Array {
  // UTF-8 has at most 3 bytes for each character of JavaScript.
  const bytes = new Uint8Array(
    commands.reduce((size, { line, value }) => size + 3 * line.length + (value?.length ?? 0) + 4, 0),
  );
  let at = 0;
  for (const { line, value } of commands) {
    at = endLine(bytes, writeText(line, bytes, at));
    if (value === undefined) continue;
    bytes.set(value, at);
    at = endLine(bytes, at + value.length);
  }
  return bytes.subarray(0, at);
}

/** An encoder takes longer to start than a line of ASCII takes to copy. Returns where the text ends. */
function writeText(text: string, bytes: Uint8Array, at: number): number {
  for (let n = 0; n < text.length; n++) {
    const code = text.charCodeAt(n);
    if (code > 0x7f) return at + utf8Into(text, bytes.subarray(at)).written;
    bytes[at + n] = code;
  }
  return at + text.length;
}

function endLine(bytes: Uint8Array, at: number): number {
  bytes[at] = 0x0d;
  bytes[at + 1] = 0x0a;
  return at + 2;
}
