/**
 * What the server and the client under test share: the runner's messages on stdin and stdout, and their fields.
 *
 * @module
 */

import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { Buffer } from "node:buffer";
import process from "node:process";
import type { Metadata } from "../../../mod.ts";
import type { Header } from "./gen/service_pb.ts";

/** Each message follows its length, a big-endian number of this many bytes. */
const PREFIX = 4;

/** Yields the messages on stdin. */
export async function* receive<D extends DescMessage>(schema: D): AsyncGenerator<MessageShape<D>> {
  let rest = Buffer.alloc(0);
  for await (const chunk of process.stdin) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= PREFIX && rest.length >= PREFIX + rest.readUInt32BE()) {
      const end = PREFIX + rest.readUInt32BE();
      yield fromBinary(schema, new Uint8Array(rest.subarray(PREFIX, end)));
      rest = rest.subarray(end);
    }
  }
}

/** Writes a message to stdout. */
export function send<D extends DescMessage>(schema: D, message: MessageInitShape<D>): void {
  const framed = Buffer.concat([Buffer.alloc(PREFIX), toBinary(schema, create(schema, message))]);
  framed.writeUInt32BE(framed.length - PREFIX);
  process.stdout.write(framed);
}

/** Converts the runner's headers to metadata. */
export function metadataOf(headers: readonly Header[] = []): [string, string][] {
  return headers.map(({ name, value }) => [name, value.join(", ")]);
}

/** Converts metadata to the runner's headers. */
export function headersOf(metadata: Metadata): { name: string; value: string[] }[] {
  return Array.from(metadata, ([name, value]) => ({ name, value: [value] }));
}

/** Returns the option `limits` for the runner's limit, in bytes; 0: the default. */
export function limitsOf(maxMessage: number): { readonly maxMessage?: number } {
  return maxMessage > 0 ? { maxMessage } : {};
}
