/**
 * The types and helpers that the conformance tests of transports share.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import { assembler } from "../../../assembler.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { limitsOf } from "../../../runtime/base/model/policy.ts";
import { type ConfiguredPlugin, isConfigured } from "../../../runtime/plugin/plugin.ts";
import { instantiatePlugin } from "../../../runtime/mesh/create_plugin.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import type {
  CallHandle,
  CallHandler,
  ClientStream,
  Connection,
  ReplySink,
  RequestHeader,
  Transport,
} from "../../../runtime/transport/transport.ts";
import type { Node } from "../../../runtime/base/model/record/record.ts";
import { realLimit } from "../real_time.ts";

/** A server that `testTransport` calls. */
export interface TransportServer extends AsyncDisposable {
  /** The node to dial. */
  readonly node: Node;
  /** Stops accepting new calls. Resolves when all calls have ended, or when the signal is aborted. */
  drain(signal: AbortSignal): Promise<void>;
}

/** Options of `testTransport`. */
export interface TransportSuite {
  /** Name of the transport. */
  readonly name: string;
  /**
   * Creates the transport: either a plugin with its options, such as `tcp()`, or a transport that accepts messages of
   * up to `maxMessage` bytes. `onConnection` receives the connections that clients open to this transport.
   */
  readonly create: (options: {
    readonly limits: { readonly maxMessage: number };
    readonly onConnection: (connection: Connection) => void;
  }) => ConfiguredPlugin<"transport"> | Transport | Promise<Transport>;
  /** Starts a server for the transport. @default {calls the transport's `listen`} */
  readonly serve?: (transport: Transport, accept: CallHandler) => Promise<TransportServer>;
  /**
   * Whether the server can call the client over the client's connection. The test gets the server's end of that
   * connection through `onConnection`. @default {false}
   */
  readonly symmetrical?: boolean;
  /**
   * How many messages of 20,000 bytes can be sent to a reader that reads only one message, before the writer has to
   * wait. This depends on the transport's flow-control credits, or on the socket buffers if it has no credits. The
   * value must be below 65,536.
   *
   * @default {99}
   */
  readonly buffered?: number;
  /** How many calls can run at the same time over one connection and all succeed. @default {10_000} */
  readonly atOnce?: number;
  /** The reason why the suite cannot run here, such as a server that is not installed. @default {false: the suite runs} */
  readonly skip?: string | false;
}

/** The size in bytes of the largest message that the transports under test accept. */
export const MAX_MESSAGE = 1_000_000;

/** The response to a unary call. */
export interface UnaryResponse {
  readonly body: Uint8Array | undefined;
  readonly trailer: Metadata;
  readonly stream: ClientStream | undefined;
}

/** Receives the response to a unary call, and asserts that it receives only one response or error. */
export class ResponseSink implements ReplySink {
  readonly answer: Promise<UnaryResponse>;
  returned = false;
  #resolve!: (answer: UnaryResponse) => void;
  #reject!: (error: MuonError) => void;
  #wasCalled = false;

  constructor() {
    this.answer = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    this.answer.catch(() => {});
  }

  reply(body: Uint8Array | undefined, trailer: Metadata, stream: ClientStream | undefined): void {
    this.#assertFirstCall();
    this.#resolve({ body, trailer, stream });
  }

  fail(error: MuonError): void {
    this.#assertFirstCall();
    this.#reject(error);
  }

  #assertFirstCall(): void {
    assert.equal(this.#wasCalled, false, "the sink is called only once");
    assert.equal(this.returned, true, "the sink is called after unary() has returned");
    this.#wasCalled = true;
  }
}

const openTransports: Transport[] = [];

/**
 * Closes the transports that finished tests have created. A transport with a connection to a server would otherwise
 * keep the process alive.
 */
export async function closeTransports(): Promise<void> {
  for (const transport of openTransports.splice(0)) {
    await (transport as Partial<AsyncDisposable>)[Symbol.asyncDispose]?.();
  }
}

/** Creates the transport under test. If `create` returns a plugin, the plugin is instantiated. */
export async function createTestTransport(
  create: TransportSuite["create"],
  onConnection: (connection: Connection) => void = () => {},
): Promise<Transport> {
  const limits = { maxMessage: MAX_MESSAGE };
  const transportOrPlugin = await create({ limits, onConnection });
  if (!isConfigured(transportOrPlugin)) return transportOrPlugin as Transport;
  const { part } = await instantiatePlugin(transportOrPlugin as ConfiguredPlugin<"transport">, {
    system: await assembler.system(),
    log: SILENT,
    tls: undefined,
    limits: limitsOf(limits),
  });
  openTransports.push(part);
  return part;
}

/** Starts a server with the transport's own `listen` method. */
export async function listenOn(transport: Transport, accept: CallHandler): Promise<TransportServer> {
  assert.ok(transport.listen !== undefined, "the transport has a method listen()");
  const listener = await transport.listen(accept);
  return {
    node: { id: "echo-1", address: listener.address, metadata: { muon: transport.name } },
    drain: (signal) => listener.drain(signal),
    [Symbol.asyncDispose]: () => listener[Symbol.asyncDispose](),
  };
}

/**
 * Returns a function that defines tests. Each test starts a server, connects to it, and closes both the connection and
 * the server at the end.
 */
export function connectedTestDefinerOf(
  { create, serve = listenOn }: Pick<TransportSuite, "create" | "serve">,
) {
  return (
    title: string,
    accept: CallHandler,
    run: (fixture: {
      readonly connection: Connection;
      readonly back: () => Promise<Connection>;
      readonly server: TransportServer;
      readonly transport: Transport;
    }) => Promise<void>,
  ): void => {
    test(title, async () => {
      const { promise, resolve } = Promise.withResolvers<Connection>();
      const transport = await createTestTransport(create, resolve);
      const server = await serve(transport, accept);
      const connection = await transport.dial(server.node, { accept });
      try {
        await run({ connection, back: () => promise, server, transport });
      } finally {
        await connection[Symbol.asyncDispose]();
        await server[Symbol.asyncDispose]();
      }
    });
  };
}

/** Creates the header of a request to `Echo.Echo`, with the given fields overridden. */
export function requestHeaderOf(overrides: Partial<RequestHeader> = {}): RequestHeader {
  return {
    service: "echo",
    endpoint: "Echo.Echo",
    metadata: Metadata.EMPTY,
    contentType: "application/octet-stream",
    timeout: realLimit(120_000),
    idempotent: false,
    ...overrides,
  };
}

/** Starts a unary call. */
export function startUnaryCall(
  connection: Connection,
  sink: ResponseSink,
  body: Uint8Array,
  overrides: Partial<RequestHeader> = {},
): CallHandle {
  const callHandle = connection.unary(requestHeaderOf(overrides), body, sink);
  sink.returned = true;
  return callHandle;
}

/** Makes a unary call and returns its response. */
export function makeUnaryCall(
  connection: Connection,
  body: Uint8Array,
  overrides: Partial<RequestHeader> = {},
): Promise<UnaryResponse> {
  const sink = new ResponseSink();
  startUnaryCall(connection, sink, body, overrides);
  return sink.answer;
}

/** Returns the bytes of all messages of a stream. */
export async function readAllMessages(messages: AsyncIterable<Uint8Array>): Promise<number[][]> {
  const items: number[][] = [];
  for await (const item of messages) items.push([...item]);
  return items;
}

/** Returns the error that the promise rejects with. */
export async function muonErrorOf(promise: Promise<unknown>): Promise<MuonError> {
  const value = await promise.then((value) => ({ value }), (error) => error);
  assert.ok(value instanceof MuonError, `a MuonError was expected: ${String(value?.stack ?? value)}`);
  return value;
}

/** Creates a message that consists of these bytes. */
export function bytes(...values: number[]): Uint8Array {
  return new Uint8Array(values);
}

/** Reads a 16-bit little-endian number from the start of a message. */
export function readUint16(body: Uint8Array): number {
  return body[0]! + body[1]! * 256;
}

/** Waits for the next tick of the event loop. */
export function nextTick(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 0));
}
