/**
 * Explains why a connection to a node could not be opened.
 *
 * @module
 */

import { errorReason, messageOf, MuonError, withReason } from "../../base/model/errors.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { Transport } from "../../transport/transport.ts";

/**
 * Converts what {@link Transport.dial} has thrown into the error for the calls that wait for the connection, and
 * rejects with that error.
 */
export async function explainDialError(
  error: unknown,
  { node, transport, signal }: {
    readonly node: Node;
    readonly transport: Transport;
    readonly signal: AbortSignal;
  },
): Promise<never> {
  const nodeLocation = { node: node.id, address: node.address };
  if (!(error instanceof MuonError)) {
    throw new MuonError("unavailable", `Cannot connect: ${messageOf(error)}`, {
      id: "muon.client",
      where: nodeLocation,
      notProcessed: true,
      cause: error,
    });
  }
  // Check whether the node expects TLS, because an address that a caller passed may lack its scheme. A node from the
  // registry needs no check: its record says whether it uses TLS.
  if (
    node.metadata.secure !== undefined || !mayWantTls(error) || !await wantsTls(transport, { node, signal })
  ) {
    throw error.at(nodeLocation);
  }
  const scheme = transport.name === "http" ? "https" : "wss";
  throw new MuonError(
    error.status,
    `${error.detail}; it wants TLS: call ${scheme}://${node.address}`,
    { id: error.id, where: nodeLocation, notProcessed: error.notProcessed, cause: error },
  );
}

/**
 * Adds a hint about gRPC to the error of a WebSocket that the client of a `.proto` file could not open. The server
 * probably speaks only gRPC, but an address without a scheme does not select gRPC. Returns any other error unchanged.
 */
export function withGrpcAdvice(error: unknown, address: string): unknown {
  if (!(error instanceof MuonError) || error.id !== "muon.platform") return error;
  const { status, detail, id, where, notProcessed } = error;
  const detailWithAdvice = `${detail}; for a server of gRPC, call grpc://${address}, or grpcs:// with TLS`;
  return withReason(
    new MuonError(status, detailWithAdvice, { id, where, notProcessed, cause: error }),
    errorReason(error),
  );
}

/**
 * Whether a server closed a plain HTTP connection, or sent something that is not HTTP. Each runtime has its own error
 * texts for this.
 */
function mayWantTls({ status, detail }: MuonError): boolean {
  return status === "unavailable" &&
    // deno-lint-ignore muon/texts
    /socket hang up|Connection ended|closed unexpectedly|closed before message|Parse Error|invalid HTTP version|Invalid response|Malformed_HTTP/
      .test(detail);
}

/**
 * Whether a server expects TLS. Tries to connect with TLS, because servers also close connections for other reasons.
 */
async function wantsTls(
  transport: Transport,
  { node, signal }: { readonly node: Node; readonly signal: AbortSignal },
): Promise<boolean> {
  try {
    const secureNode = { ...node, metadata: { ...node.metadata, secure: "true" } };
    const connection = await transport.dial(secureNode, { signal });
    await connection[Symbol.asyncDispose]();
    return true;
  } catch (error) {
    return /certificate|self.signed|issuer/i.test(messageOf(error));
  }
}
