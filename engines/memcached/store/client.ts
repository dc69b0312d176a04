/**
 * The connection to one memcached server. Commands are pipelined, and no command is ever sent twice.
 *
 * @module
 */

import { EngineError, type EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { timeToSend } from "../../../runtime/base/system/silence.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { deadlineIn } from "../../../runtime/base/system/phases.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import type { ByteSocket } from "../../../runtime/base/http/host.ts";
import type { DialTlsOptions, System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { utf8, utf8Into } from "../../../runtime/base/util/bytes.ts";
import type { KvOptions } from "../../../os/store/kv.ts";
import { type Reply, ReplyParser } from "./replies.ts";

/**
 * The interval at which a connection with pending commands is checked, in ms. The connection is closed if it has
 * received nothing for one to two intervals.
 */
const SILENCE_CHECK_INTERVAL = 2_000;
/** Matches the messages of TLS and certificate errors. Retrying would not help with these. */
const TLS_ERROR_PATTERN = /certificate|altnames|\bSSL|InvalidContentType/i;
const TOO_OLD_MESSAGE = "muon needs version 1.6.10 or later";

/** Options of {@link MemcachedClient}. */
export interface MemcachedClientOptions {
  /** The server: `host:port`. */
  readonly server: string;
  /** The TLS options, or `undefined` for plain TCP. */
  readonly tls: DialTlsOptions | undefined;
  /** The credentials as `USER PASSWORD`, or `undefined` for no login. */
  readonly login: string | undefined;
  /** The key that a new connection writes to test whether the server has all the features that muon needs. */
  readonly probe: string;
  /** Maximum size of a value that is read, in bytes. */
  readonly maxValue: number;
  /** Provides the clock and the sockets. */
  readonly system: System;
}

/** A memcached command. */
export interface Command {
  /** The command line, without the line ending. */
  readonly line: string;
  /** The data block that follows the line. @default {none} */
  readonly value?: Uint8Array;
  /** Whether the command changes stored data. @default {false} */
  readonly writes?: boolean;
}

type ErrorFactory = (failure: EngineFailure, reason: string) => EngineError;

interface PendingCommand {
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: EngineError) => void;
  readonly command: Command;
  readonly options: KvOptions | undefined;
}

/**
 * A client for one memcached server. It connects when the first command is sent, and reconnects after the connection
 * was lost.
 */
export class MemcachedClient implements Disposable {
  /** The server: `host:port`. */
  readonly server: string;
  readonly #options: MemcachedClientOptions;
  readonly #closeController = new AbortController();
  #connection: Connection | undefined;
  #pendingConnection: Promise<Connection> | undefined;

  constructor(options: MemcachedClientOptions) {
    this.server = options.server;
    this.#options = options;
  }

  /** Returns an error that names this server. */
  readonly error: ErrorFactory = (failure, reason) =>
    new EngineError(failure, reason, { engine: "memcached", servers: this.server });

  /**
   * Sends a command, unless the signal is aborted before there is a connection.
   *
   * @throws {EngineError} If the server cannot be reached, or replies with an error.
   */
  send(command: Command, options?: KvOptions): Promise<Reply> {
    if (this.#connection?.isOpen) {
      return this.#connection.send(command, options).then(this.#throwIfErrorReply);
    }
    return untilAborted(this.#pendingConnection ??= this.#connect(), options?.signal)
      .then((connection) => connection.send(command, options)).then(this.#throwIfErrorReply);
  }

  readonly #throwIfErrorReply = (reply: Reply): Reply => {
    if (reply.code.length === 2) return reply;
    const isFull = /out of memory|too large/i.test(reply.reason);
    throw this.error(isFull ? "full" : "refused", `${reply.code} ${reply.reason}`.trim());
  };

  [Symbol.dispose](): void {
    this.#closeController.abort();
    this.#connection?.end("the store is closed");
  }

  async #connect(): Promise<Connection> {
    const { server, tls, system: { clock, platform } } = this.#options;
    using deadline = deadlineIn(clock, 2 * SILENCE_CHECK_INTERVAL);
    const signal = AbortSignal.any([deadline.signal, this.#closeController.signal]);
    let connection: Connection | undefined;
    try {
      const socket = await platform.dialSocket!(server, { tls, signal });
      connection = new Connection(socket, this.#options, this.error);
      await untilAborted(this.#handshake(connection), signal);
      return this.#connection = connection;
    } catch (error) {
      connection?.end("it was not accepted");
      if (error instanceof EngineError) throw error;
      if (this.#closeController.signal.aborted) throw this.error("unreachable", "the store is closed");
      const reason = signal.aborted
        ? `no response within ${2 * SILENCE_CHECK_INTERVAL} ms`
        : error instanceof MuonError
        ? error.detail
        : messageOf(error);
      throw this.error(TLS_ERROR_PATTERN.test(reason) ? "refused" : "unreachable", reason);
    } finally {
      this.#pendingConnection = undefined;
    }
  }

  async #handshake(connection: Connection): Promise<void> {
    const { login, probe, tls } = this.#options;
    const firstReply = await connection.send({ line: `mg ${probe}` }).catch((error: EngineError) => {
      if (error.failure !== "unreachable") throw error;
      const requirementText = tls === undefined
        ? "TLS (?tls=true)"
        : "a client certificate (--tls_cert_file)";
      throw this.error(
        "unreachable",
        `it takes a connection, but no command. It may be overloaded, or demand ${requirementText}, or SASL, which muon lacks`,
      );
    });
    if (firstReply.code === "ERROR") throw this.error("refused", TOO_OLD_MESSAGE);
    // Log in only if the server demands it. A login has the form of a `set` command, so any other server would store
    // the password where everyone can read it.
    if (firstReply.reason === "unauthenticated") {
      if (login === undefined) throw this.error("login", "it needs a login: memcached://USER:PASSWORD@HOST");
      const loginBytes = utf8(login);
      const { code } = await connection.send({
        line: `set login 0 -1 ${loginBytes.length}`,
        value: loginBytes,
      });
      if (code !== "STORED") throw this.error("login", "it refuses the user or the password");
    }
    const { code, cas } = await connection.send({ line: `ms ${probe} 0 c T-1`, value: new Uint8Array() });
    // Accept a `SERVER_ERROR`, because a server that is out of memory can still serve reads.
    if (code === "SERVER_ERROR" || cas > 0) return;
    throw this.error(
      "refused",
      code === "HD" ? "it has no revisions: start it without --disable-cas" : TOO_OLD_MESSAGE,
    );
  }
}

class Connection {
  isOpen = true;
  readonly #socket: ByteSocket;
  readonly #system: System;
  readonly #createError: ErrorFactory;
  /**
   * The queue of commands that await a reply, as two stacks. The oldest command is at the end of `#olderCommands`, and `#newerCommands`
   * has the later commands in order.
   */
  #olderCommands: PendingCommand[] = [];
  #newerCommands: PendingCommand[] = [];
  /** The commands that are sent together at the end of this tick of the event loop. */
  #unsentCommands: Command[] = [];
  #hasReceivedData = false;
  /** For how long the periodic checks have found that nothing was received, in ms. */
  #silenceDuration = 0;
  #timer: Timer | undefined;

  constructor(socket: ByteSocket, { system, maxValue }: MemcachedClientOptions, createError: ErrorFactory) {
    this.#socket = socket;
    this.#system = system;
    this.#createError = createError;
    const parser = new ReplyParser(maxValue, (reply) => this.#handleReply(reply));
    socket.listen({
      data: (chunk) => {
        this.#hasReceivedData = true;
        try {
          parser.push(chunk);
        } catch (error) {
          this.end(messageOf(error), "refused");
        }
        // An idle socket stays open, but must not keep the process alive.
        if (this.#isIdle) socket.hold?.(false);
      },
      drain() {},
      close: (reason) => this.end(reason),
    });
  }

  send(command: Command, options?: KvOptions): Promise<Reply> {
    if (!this.isOpen) return Promise.reject(this.#createError("unreachable", "the connection is lost"));
    if (this.#unsentCommands.push(command) === 1) this.#system.platform.endOfTurn(this.#sendUnsentCommands);
    return new Promise((resolve, reject) => this.#newerCommands.push({ resolve, reject, command, options }));
  }

  /** Closes the connection, and rejects the commands that await a reply. */
  end(reason: string, failure: EngineFailure = "unreachable"): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#timer?.cancel();
    this.#socket.terminate();
    for (const { reject, command } of [...this.#olderCommands.splice(0), ...this.#newerCommands.splice(0)]) {
      reject(this.#createError(command.writes ? "unknown" : failure, reason));
    }
  }

  get #isIdle(): boolean {
    return this.#olderCommands.length + this.#newerCommands.length === 0;
  }

  readonly #sendUnsentCommands = (): void => {
    const commands = this.#unsentCommands;
    this.#unsentCommands = [];
    if (!this.isOpen) return;
    this.#socket.hold?.(true);
    this.#socket.send(encodeCommands(commands));
    if (this.#timer !== undefined) return;
    // Do not count the first interval as silence. The same holds for intervals in which the connection was idle.
    this.#hasReceivedData = true;
    this.#timer = this.#system.clock.after(SILENCE_CHECK_INTERVAL, this.#checkForSilence);
  };

  readonly #checkForSilence = (): void => {
    this.#timer = undefined;
    if (this.#isIdle) return;
    this.#silenceDuration = this.#hasReceivedData ? 0 : this.#silenceDuration + SILENCE_CHECK_INTERVAL;
    const oldestCommand = this.#olderCommands.at(-1) ?? this.#newerCommands[0]!;
    if (this.#silenceDuration > timeToSend(oldestCommand.command.value?.length ?? 0)) {
      return this.end(`no response within ${this.#silenceDuration} ms`);
    }
    for (const { options } of [...this.#olderCommands, ...this.#newerCommands]) options?.progressed?.();
    this.#hasReceivedData = false;
    // Delay the check by one more timer, so that replies that have arrived are read first. After this process has
    // stalled, timers run before I/O.
    this.#timer = this.#system.clock.after(
      SILENCE_CHECK_INTERVAL,
      () => this.#timer = this.#system.clock.after(1, this.#checkForSilence),
    );
  };

  #handleReply(reply: Reply): void {
    if (this.#olderCommands.length === 0) {
      [this.#olderCommands, this.#newerCommands] = [this.#newerCommands.reverse(), this.#olderCommands];
    }
    const pendingCommand = this.#olderCommands.pop();
    if (pendingCommand === undefined) throw new SyntaxError("it has sent a reply to no command");
    pendingCommand.resolve(reply);
    // Close the connection, because the server may interpret the data of a command that it has not understood as
    // further commands.
    if (reply.code === "ERROR" || reply.code === "CLIENT_ERROR" && reply.reason !== "unauthenticated") {
      this.end("it has not understood another command");
    }
  }
}

function encodeCommands(commands: readonly Command[]): Uint8Array {
  // UTF-8 needs at most 3 bytes for each UTF-16 code unit.
  const bytes = new Uint8Array(
    commands.reduce((size, { line, value }) => size + 3 * line.length + (value?.length ?? 0) + 4, 0),
  );
  let offset = 0;
  for (const { line, value } of commands) {
    offset = writeLineEnd(bytes, writeText(line, bytes, offset));
    if (value === undefined) continue;
    bytes.set(value, offset);
    offset = writeLineEnd(bytes, offset + value.length);
  }
  return bytes.subarray(0, offset);
}

/**
 * Writes a text as UTF-8, and returns the offset after it. Copies ASCII directly, because calling an encoder costs more
 * than copying a line.
 */
function writeText(text: string, bytes: Uint8Array, offset: number): number {
  for (let charIndex = 0; charIndex < text.length; charIndex++) {
    const charCode = text.charCodeAt(charIndex);
    if (charCode > 0x7f) return offset + utf8Into(text, bytes.subarray(offset)).written;
    bytes[offset + charIndex] = charCode;
  }
  return offset + text.length;
}

function writeLineEnd(bytes: Uint8Array, offset: number): number {
  bytes[offset] = 0x0d;
  bytes[offset + 1] = 0x0a;
  return offset + 2;
}
