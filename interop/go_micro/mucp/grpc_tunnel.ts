/**
 * Go Micro's gRPC transport. It does not make gRPC calls. It tunnels the messages of Go Micro's protocol mucp, each
 * with headers and a body, through one bidirectional gRPC stream. This file converts those messages to and from the
 * HTTP requests that muon's mucp code handles. Source: go-micro v5 `transport/grpc`.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { Metadata } from "../../../runtime/base/model/metadata.ts";
import { concat, EMPTY } from "../../../runtime/base/util/bytes.ts";
import { bytesField, fieldsOf } from "../../../runtime/base/util/protobuf_fields.ts";
import { MucpServer } from "./server.ts";
import type {
  CallHandler,
  Connection,
  IncomingCall,
  RequestHeader,
} from "../../../runtime/transport/transport.ts";
import { GRPC_ERROR_ID, type GrpcContext } from "../../grpc/context.ts";
import type { CallOwner, InboundCall } from "../../grpc/inbound.ts";
import type { MessageReader } from "../../grpc/messages.ts";

const TUNNEL_REQUEST_HEADER: RequestHeader = {
  service: "go.micro.transport.grpc",
  endpoint: "Transport.Stream",
  kind: "bidi",
  contentType: "application/protobuf",
  metadata: Metadata.EMPTY,
  timeout: 0,
  idempotent: false,
};

// The protobuf tags (field number << 3 | wire type) of `Message { map<string, string> header = 1; bytes body = 2; }`.
const HEADER_TAG = 1 << 3 | 2;
const BODY_TAG = 2 << 3 | 2;
const ENTRY_KEY_TAG = 1 << 3 | 2;
const ENTRY_VALUE_TAG = 2 << 3 | 2;
/** Maximum size of the headers in a message, in bytes. It is the same as over HTTP. */
const MAX_HEADER_BYTES = 65_536;

/** Whether a call opens a tunnel stream of Go Micro's gRPC transport. */
export function isTunnel({ service, endpoint }: RequestHeader): boolean {
  return service === TUNNEL_REQUEST_HEADER.service && endpoint === TUNNEL_REQUEST_HEADER.endpoint;
}

/**
 * Serves the tunnel streams of Go Micro's gRPC transport. Clients keep these streams open in a pool, so draining waits
 * only for the calls inside them.
 */
export class TunnelServer implements CallOwner {
  readonly context: GrpcContext;
  readonly reader: MessageReader;
  readonly streamingCalls: Set<InboundCall> = new Set();
  readonly accept: CallHandler = (call) => {
    this.#serveCall(call).catch((error) =>
      call.fail(MuonError.from(error, { status: "invalid_argument", id: GRPC_ERROR_ID }))
    );
  };
  readonly #mucpServer: MucpServer;

  constructor({ context, reader, accept }: CallOwner) {
    this.context = context;
    this.reader = reader;
    this.#mucpServer = new MucpServer({ ...context, accept });
  }

  finished(): void {}

  async #serveCall(call: IncomingCall): Promise<void> {
    for await (const message of call.messages) {
      // Give each request its own signal, because each request would leave a listener on the stream's signal.
      const controller = new AbortController();
      call.watcher = { ended: () => controller.abort() };
      const request = new Request("http://localhost/", {
        method: "POST",
        ...decodeTunnelMessage(message),
        signal: controller.signal,
      });
      const response = await this.#mucpServer.fetch(request, call.peer);
      await call.send(encodeTunnelMessage(response.headers, await response.bytes()));
    }
    call.end();
  }

  /** Waits until no more calls arrive, or until the signal is aborted. Then ends the tunnel streams. */
  async drain(signal: AbortSignal): Promise<void> {
    await this.#mucpServer.drain(signal);
    for (const call of this.streamingCalls) {
      call.stop(new MuonError("unavailable", "the service stops", { id: GRPC_ERROR_ID }));
    }
  }
}

/** Returns a `fetch` for mucp's client that sends each request over a stream of its own. */
export function tunnelFetch(connection: Connection): typeof globalThis.fetch {
  return async (url, init) => {
    const request = new Request(url, init);
    const message = encodeTunnelMessage(request.headers, await request.bytes());
    const stream = connection.open(TUNNEL_REQUEST_HEADER, init?.signal ?? undefined);
    await stream.send(message);
    const response = await stream.messages[Symbol.asyncIterator]().next();
    stream.end();
    if (response.done) {
      throw new MuonError("unavailable", "the stream ended without a response", { id: GRPC_ERROR_ID });
    }
    const { headers, body } = decodeTunnelMessage(response.value);
    return new Response(body, { headers });
  };
}

function encodeTunnelMessage(headers: Headers, body: Uint8Array): Uint8Array {
  const bytesOf = (text: string) => Uint8Array.from(text, (character) => character.charCodeAt(0));
  const entries = Array.from(headers, ([name, value]) => {
    // Capitalize the header name as Go Micro does, because its lookups are case-sensitive.
    const key = name === "micro-id"
      ? "Micro-ID"
      : name.replace(/(?:^|-)[a-z]/g, (start) => start.toUpperCase());
    return bytesField(
      HEADER_TAG,
      concat([bytesField(ENTRY_KEY_TAG, bytesOf(key)), bytesField(ENTRY_VALUE_TAG, bytesOf(value))]),
    );
  });
  return concat([...entries, bytesField(BODY_TAG, body)]);
}

function decodeTunnelMessage(
  message: Uint8Array,
): { readonly headers: Headers; readonly body: Uint8Array<ArrayBuffer> } {
  // As in HTTP, each byte is one character, and line breaks become spaces.
  const textOf = (bytes = EMPTY) =>
    Array.from(bytes, (byte) => String.fromCharCode(Math.max(byte, 0x20))).join("");
  const headers = new Headers();
  let body = EMPTY;
  let size = 0;
  for (const [key, value] of fieldsOf(message, "the message")) {
    if (key === BODY_TAG) body = value;
    if (key !== HEADER_TAG) continue;
    if ((size += value.length) > MAX_HEADER_BYTES) {
      throw new MuonError("resource_exhausted", `the headers have more than ${MAX_HEADER_BYTES} bytes`, {
        id: GRPC_ERROR_ID,
      });
    }
    const entry = new Map(fieldsOf(value, "a header"));
    const name = textOf(entry.get(ENTRY_KEY_TAG));
    // Skip pseudo-headers, which Go Micro forwards from a gRPC call as metadata.
    if (!name.startsWith(":")) headers.set(name, textOf(entry.get(ENTRY_VALUE_TAG)));
  }
  headers.set("content-length", String(body.length));
  return { headers, body: body as Uint8Array<ArrayBuffer> };
}
