/**
 * Sends one query to one DNS server, over UDP or TCP. Source: RFC 1035 §4.2.
 *
 * @module
 */

import process from "node:process";
import { untilAborted } from "../../runtime/base/util/async.ts";
import {
  decodeResponse,
  type DnsResponse,
  encodeQuery,
  type Question,
} from "../../runtime/base/util/dns_message.ts";

// Not static imports: in a bundled program, those would load the modules at startup, needed or not.
const { Buffer } = process.getBuiltinModule("node:buffer");
const { randomInt } = process.getBuiltinModule("node:crypto");
const { createSocket } = process.getBuiltinModule("node:dgram");
const { connect } = process.getBuiltinModule("node:net");

/** Options of {@link sendDnsQuery}. */
export interface DnsQueryOptions {
  /** The DNS server's address: `ip` or `ip:port`. */
  readonly server: string;
  /** The transport. */
  readonly transport: "udp" | "tcp";
  /** How long the server may take, in ms. */
  readonly timeout: number;
  /** Aborts the wait for the response. */
  readonly signal: AbortSignal;
}

interface Query {
  readonly host: string;
  readonly port: number;
  readonly bytes: Uint8Array;
  readonly receive: (message: Uint8Array) => void;
  readonly fail: (error: unknown) => void;
}

/** Returns an error with a `code` in the style of `node:dns`. */
export function dnsError(code: string): Error {
  return Object.assign(new Error(`DNS query failed: ${code}`), { code });
}

/**
 * Sends a DNS query, and returns the server's response, whatever its response code is.
 *
 * @throws {Error} With the `code` `ETIMEOUT`, or with the `code` of the socket's error.
 */
export async function sendDnsQuery(
  question: Question,
  { server, transport, timeout, signal }: DnsQueryOptions,
): Promise<DnsResponse> {
  signal.throwIfAborted();
  const [, bracketedHost, plainHost, port = 53] = /^(?:\[(.+)\]|([^:]+)):(\d+)$/.exec(server) ?? [];
  const host = bracketedHost ?? plainHost ?? server;
  const id = randomInt(0x10000);
  const { promise, resolve, reject } = Promise.withResolvers<DnsResponse>();
  const matchesQuestion = ({ name, type }: Question): boolean =>
    type === question.type && name.toLowerCase() === question.name.toLowerCase();
  const close = (transport === "udp" && mayUseUdp(host) ? sendUdp : sendTcp)({
    host,
    port: Number(port),
    bytes: encodeQuery(id, question),
    receive(message) {
      const response = decodeResponse(message);
      if (response?.id === id && response.questions.every(matchesQuestion)) resolve(response);
    },
    fail: reject,
  });
  const timer = setTimeout(() => reject(dnsError("ETIMEOUT")), timeout);
  try {
    // Derive a new signal for each query, so that Node does not warn about too many listeners on the shared signal.
    return await untilAborted(promise, AbortSignal.any([signal]));
  } finally {
    clearTimeout(timer);
    close();
  }
}

/**
 * Whether a UDP socket may be opened. On Deno, that needs the permission for the socket's local address. Without the
 * permission, the query goes over TCP.
 */
function mayUseUdp(server: string): boolean {
  const host = server.includes(":") ? "[::]" : "0.0.0.0";
  return !("Deno" in globalThis) || Deno.permissions.querySync({ name: "net", host }).state === "granted";
}

/**
 * Sends a query over UDP, and returns a function that closes the socket. The socket is connected, so that it accepts
 * datagrams only from the server.
 */
function sendUdp({ host, port, bytes, receive, fail }: Query): () => void {
  const socket = createSocket(host.includes(":") ? "udp6" : "udp4");
  socket.on("error", fail).on("message", receive).on("connect", () => socket.send(bytes));
  socket.connect(port, host);
  return () => void socket.close();
}

/**
 * Sends a query over TCP, where each message has a two-byte length prefix. Returns a function that closes the
 * connection.
 */
function sendTcp({ host, port, bytes, receive, fail }: Query): () => void {
  const socket = connect({ host, port });
  let receivedBytes = Buffer.alloc(0);
  socket.on("error", fail).on("close", () => fail(dnsError("ECONNRESET")));
  socket.on("data", (chunk: Uint8Array) => {
    receivedBytes = Buffer.concat([receivedBytes, chunk]);
    if (receivedBytes.length < 2 || receivedBytes.length < 2 + receivedBytes.readUInt16BE(0)) return;
    receive(receivedBytes.subarray(2));
    socket.destroy();
  });
  socket.write(Uint8Array.of(bytes.length >> 8, bytes.length & 0xff, ...bytes));
  return () => void socket.destroy();
}
