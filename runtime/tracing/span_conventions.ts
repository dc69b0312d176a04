/**
 * Names, attributes and status of spans, by OpenTelemetry's
 * {@link https://opentelemetry.io/docs/specs/semconv/rpc/rpc-spans/ | semantic conventions}.
 *
 * @module
 */

import { type Status, STATUSES } from "../model/errors.ts";
import type { SpanEnd, SpanStart } from "../model/span.ts";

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

/** Provides the names, attributes and status of spans. */
export class SpanConventions {
  /**
   * Whether the spans of calls also get the old attributes `rpc.system` and `rpc.service`, which the conventions have
   * replaced.
   */
  readonly #hasOldAttributes: boolean;
  /** Whether `rpc.method` includes the service. */
  readonly #isMethodQualified: boolean;

  /** @param optIn The value of `OTEL_SEMCONV_STABILITY_OPT_IN`. */
  constructor(optIn = "") {
    const optIns = optIn.split(",").map((name) => name.trim());
    this.#isMethodQualified = optIns.includes("rpc") || optIns.includes("rpc/dup");
    this.#hasOldAttributes = !optIns.includes("rpc") || optIns.includes("rpc/dup");
  }

  /** Returns the name and the attributes that are known when a span starts. */
  begin(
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
    const system = grpc === undefined ? "muon" : "grpc";
    const method = grpc === undefined ? endpoint : methodName.slice(methodName.lastIndexOf("/") + 1);
    const attributes: Record<string, string | number> = {
      "rpc.system.name": system,
      "rpc.method": this.#isMethodQualified ? methodName : method,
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
    if (this.#hasOldAttributes) {
      attributes["rpc.system"] = system;
      attributes["rpc.service"] = grpc === undefined
        ? service
        : methodName.slice(0, methodName.lastIndexOf("/"));
    }
    return { name: methodName, attributes };
  }

  /** Returns the attributes that are known when a span ends. `error` is set if the span has failed. */
  end(
    { kind, store, grpc }: SpanStart,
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
    if (grpc !== undefined && this.#hasOldAttributes) {
      attributes["rpc.grpc.status_code"] = status === "ok" ? 0 : STATUSES.indexOf(status) + 1;
    }
    if (status === "ok" || (kind === "server" && !SERVER_FAULT_STATUSES.has(status))) return { attributes };
    return {
      attributes: { ...attributes, "error.type": statusCodeName },
      error: { name: status, message: detail },
    };
  }
}
