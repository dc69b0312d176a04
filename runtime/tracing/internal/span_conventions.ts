/**
 * Names, attributes and status of spans, by OpenTelemetry's
 * {@link https://opentelemetry.io/docs/specs/semconv/rpc/rpc-spans/ | semantic conventions}.
 *
 * @module
 */

import type { Status } from "../../base/model/errors.ts";
import type { SpanEnd, SpanStart } from "../../base/model/span.ts";

/** Attributes of a span. */
export type Attributes = Readonly<Record<string, string | number>>;

/** The statuses that mark a server span as failed, as for gRPC. All other statuses are mistakes of the caller. */
const SERVER_FAULT_STATUSES: ReadonlySet<Status> = new Set([
  "unknown",
  "deadline_exceeded",
  "unimplemented",
  "internal",
  "unavailable",
  "data_loss",
]);

const HOST_AND_PORT = /^\[?(.+?)\]?:(\d+)$/;

/** Returns the name and the attributes that are known when a span starts. */
export function spanAtStart(
  { kind, service, endpoint, store, peer, grpc }: SpanStart,
): { readonly name: string; readonly attributes: Attributes } {
  if (store) {
    return { name: endpoint, attributes: { "db.system.name": service, "db.query.summary": endpoint } };
  }
  if (kind === "producer" || kind === "consumer") {
    const operation = kind === "producer" ? "send" : "process";
    return {
      name: `${operation} ${endpoint}`,
      attributes: {
        "messaging.system": "muon",
        "messaging.destination.name": endpoint,
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
      },
    };
  }
  const methodName = grpc?.method ?? `${service}/${endpoint}`;
  const attributes: Record<string, string | number> = {
    "rpc.system.name": grpc === undefined ? "muon" : "grpc",
    "rpc.method": methodName,
    // Use the service's name as the address, because it stands for all nodes of the service.
    "server.address": service,
  };
  const serverAddressMatch = grpc?.address === undefined ? null : HOST_AND_PORT.exec(grpc.address);
  if (serverAddressMatch !== null) {
    attributes["server.address"] = serverAddressMatch[1]!;
    attributes["server.port"] = Number(serverAddressMatch[2]);
  }
  const address = peer === undefined ? null : HOST_AND_PORT.exec(peer);
  if (address !== null) {
    attributes["network.peer.address"] = address[1]!;
    attributes["network.peer.port"] = Number(address[2]);
  }
  return { name: methodName, attributes };
}

/** Returns the attributes that are known when a span ends. `error` is set if the span has failed. */
export function spanAtEnd(
  { kind, store }: SpanStart,
  { status = "ok", detail = "" }: SpanEnd,
): {
  readonly attributes: Attributes;
  readonly error?: { readonly name: string; readonly message: string };
} {
  const statusCodeName = status === "canceled" ? "CANCELLED" : status.toUpperCase();
  const isCall = !store && (kind === "client" || kind === "server");
  const attributes: Record<string, string | number> = isCall
    ? { "rpc.response.status_code": statusCodeName }
    : {};
  if (status === "ok" || (kind === "server" && !SERVER_FAULT_STATUSES.has(status))) return { attributes };
  return {
    attributes: { ...attributes, "error.type": statusCodeName },
    error: { name: status, message: detail },
  };
}
