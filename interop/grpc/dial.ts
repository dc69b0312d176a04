/**
 * Connects to a gRPC server.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { Node } from "../../runtime/base/model/record/record.ts";
import { authorityOf } from "../../runtime/base/system/host_port.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { createMucpTransport } from "../go_micro/mucp/mucp.ts";
import { tlsFor } from "../../runtime/transport/driver.ts";
import type { Connection, DialOptions } from "../../runtime/transport/transport.ts";
import { GrpcConnection } from "./internal/connection.ts";
import { GRPC_ERROR_ID, type GrpcContext } from "./context.ts";

/**
 * Connects to a node, and waits for its HTTP/2 settings.
 *
 * @throws {MuonError} `unavailable` with `notProcessed`, if that fails.
 * @throws The signal's reason, if it is aborted first.
 */
export async function dialGrpc(
  node: Node,
  context: GrpcContext,
  { signal, extra }: DialOptions,
): Promise<Connection> {
  signal?.throwIfAborted();
  const { platform, tls = {} } = context;
  const { secure, muon, protocol } = node.metadata;
  if (platform.dialSocket === undefined) {
    const detail = "gRPC needs sockets, which this runtime does not have: use the transport http";
    throw new MuonError("unimplemented", detail, { id: GRPC_ERROR_ID, notProcessed: true });
  }
  const socket = await platform.dialSocket(authorityOf(node), {
    signal,
    alpn: "h2",
    tls: secure === "true" ? tlsFor(node, tls) : undefined,
  });
  const connection = new GrpcConnection(socket, { node, context, beside: extra?.beside });
  try {
    await untilAborted(connection.ready, signal);
    return muon === undefined && protocol === "mucp" ? await openMucpTunnel(connection, node) : connection;
  } catch (error) {
    socket.terminate();
    throw error;
  }
}

/** Returns a connection for a Go Micro node that uses its gRPC transport. */
async function openMucpTunnel(carrier: GrpcConnection, node: Node): Promise<Connection> {
  const { context, peer, closed } = carrier;
  const fetch = (await import("../go_micro/mucp/grpc_tunnel.ts")).tunnelFetch(carrier);
  const mucpConnection = await createMucpTransport({ system: context, limits: context.limits, fetch }).dial(
    node,
  );
  return {
    peer,
    closed,
    contentType: "application/json",
    get inflight() {
      return mucpConnection.inflight;
    },
    get accepting() {
      return mucpConnection.accepting && carrier.accepting;
    },
    unary: (head, body, sink) => mucpConnection.unary(head, body, sink),
    open: (head, signal) => mucpConnection.open(head, signal),
    drain: (signal) => mucpConnection.drain(signal),
    async [Symbol.asyncDispose]() {
      await mucpConnection[Symbol.asyncDispose]();
      await carrier[Symbol.asyncDispose]();
    },
  };
}
