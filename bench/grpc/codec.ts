/**
 * Encodes and decodes small messages. It uses three types in turn, because a service has more than one.
 *
 *   codec.ts muon|protobuf-es
 */
import process from "node:process";
import { create, type DescMessage, fromBinary, toBinary } from "@bufbuild/protobuf";
import { binaryMarshal } from "../../interop/protobuf/internal/binary.ts";
import { measure, settings } from "../load.ts";
import { HelloReplySchema, HelloRequestSchema, ItemSchema } from "./bench_pb.ts";

type Fields = Record<string, unknown>;

function roundTrip(desc: DescMessage): (value: Fields) => Fields {
  if (process.argv[2] !== "muon") return (value) => fromBinary(desc, toBinary(desc, create(desc, value)));
  const marshal = binaryMarshal(desc);
  return (value) => marshal.decode(marshal.encode(value)) as Fields;
}

const request = roundTrip(HelloRequestSchema);
const reply = roundTrip(HelloReplySchema);
const item = roundTrip(ItemSchema);

function run(messages: number): void {
  for (let n = 0; n < messages; n += 3) {
    const name = `user${n & 1023}`;
    if (
      request({ name }).name !== name || reply({ greeting: name }).greeting !== name ||
      item({ n, name }).n !== n
    ) {
      throw new Error(`message ${n} has changed`);
    }
  }
}

const { calls } = settings();
run(calls / 4);
await measure(() => {
  run(calls);
  return Promise.resolve({ calls });
});
