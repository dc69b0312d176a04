/**
 * What the server and the caller with grpc-js share: the service `shop`, and the tuning.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import type { ChannelOptions, MethodDefinition } from "@grpc/grpc-js";

/** Keepalive, and a window for long distances. */
export const TUNING: ChannelOptions = {
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  "grpc.keepalive_permit_without_calls": 1,
  "grpc-node.flow_control_window": 4_194_304,
};

const JSON_BODY = {
  write: (value: unknown): Buffer => Buffer.from(JSON.stringify(value)),
  read: (bytes: Buffer): unknown => JSON.parse(bytes.toString()),
};
const BYTES_BODY = {
  write: (value: unknown): Buffer => value as Buffer,
  read: (bytes: Buffer): unknown => bytes,
};

function method(name: string, response: typeof JSON_BODY): MethodDefinition<unknown, unknown> {
  return {
    path: `/shop/${name}`,
    requestStream: false,
    responseStream: false,
    requestSerialize: JSON_BODY.write,
    requestDeserialize: JSON_BODY.read,
    responseSerialize: response.write,
    responseDeserialize: response.read,
  };
}

/** The methods. */
export const SHOP = {
  get: method("get", JSON_BODY),
  put: method("put", JSON_BODY),
  download: method("download", BYTES_BODY),
  items: { ...method("items", BYTES_BODY), responseStream: true },
};
