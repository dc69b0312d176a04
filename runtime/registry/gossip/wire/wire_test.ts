/** `go_vectors.json` has what a member of memberlist v0.5.4 sent to two others that did not respond to pings. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as library from "@msgpack/msgpack";
import { machinePeers } from "../../../../adapters/net/peers.ts";
import { machineEntropy } from "../../../../adapters/machine/random.ts";
import { below, seeded } from "../../../base/system/random.ts";
import { fromBase64, utf8 } from "../../../base/util/bytes.ts";
import { Envelope } from "./envelope.ts";
import { ipBytes, ipText } from "./ip.ts";
import { compress, decompress } from "./lzw.ts";
import { encodeForDatagram, GOSSIP_MESSAGE_TYPE } from "./messages.ts";
import { readStruct, type Struct, writeStruct } from "./msgpack.ts";

const vectors: Record<
  "plain" | "encrypted",
  { datagrams: { types: string; bytes: string }[]; stream: string }
> = JSON.parse(readFileSync(new URL("go_vectors.json", import.meta.url), "utf8"));

const envelope = (keys: string[], label: string) =>
  new Envelope({ keys: keys.map(utf8), label, cipher: machinePeers.cipher, entropy: machineEntropy });
const envelopes = { plain: envelope([], ""), encrypted: envelope(["k".repeat(32)], "shop") };
const { plain, encrypted } = envelopes;
const raw = (type: number, struct: Struct) => new Uint8Array(writeStruct([type], struct));

for (const kind of ["plain", "encrypted"] as const) {
  test(`Go's ${kind} datagrams are read, and are the same after writing them again`, () => {
    for (const { types, bytes } of vectors[kind].datagrams) {
      const messages = envelopes[kind].readDatagram(fromBase64(bytes));
      assert.equal(messages.map(({ type }) => type).join(), types);
      assert.deepEqual(
        envelopes[kind].readDatagram(envelopes[kind].datagram(messages.map(encodeForDatagram))),
        messages,
      );
    }
  });

  test(`Go's ${kind} push/pull is complete with its last byte`, () => {
    const read = envelopes[kind].streamReader("request");
    const results = [...fromBase64(vectors[kind].stream)].map((byte) => read(Uint8Array.of(byte)));
    const last = results.pop();
    assert.ok(last?.type === "pushPull" && last.join && results.every((result) => result === undefined));
    assert.deepEqual(last.members.map(({ info, state }) => [info.name, info.ip, state]), [[
      "go-0",
      "127.0.0.1",
      "alive",
    ]]);
  });
}

test("pings and nacks have exactly Go's bytes", () => {
  const single = vectors.plain.datagrams.filter(({ types }) => !types.includes(","));
  assert.equal(single.length, 3);
  for (const bytes of single.map(({ bytes }) => fromBase64(bytes))) {
    assert.deepEqual(
      encodeForDatagram(plain.readDatagram(bytes)[0]!),
      bytes.slice(bytes[0] === GOSSIP_MESSAGE_TYPE.checksum ? 5 : 0),
    );
  }
});

test("a message with a changed byte, another key or another label is rejected", () => {
  const bytes = fromBase64(vectors.encrypted.datagrams[0]!.bytes);
  bytes.forEach((byte, at) =>
    assert.throws(() => encrypted.readDatagram(bytes.with(at, byte ^ 1)), RangeError)
  );
  assert.throws(() => envelope(["x".repeat(32)], "shop").readDatagram(bytes), /same --gossip_key/);
  assert.throws(() => plain.readDatagram(bytes), /another label/);
  const checked = fromBase64(vectors.plain.datagrams[0]!.bytes);
  assert.throws(() => plain.readDatagram(checked.with(-1, checked.at(-1)! ^ 1)), /checksum/);
});

test("damaged messages are read or rejected with a RangeError", () => {
  const random = seeded(1);
  const stream = fromBase64(vectors.plain.stream);
  const samples = [
    stream,
    plain.stream(plain.streamReader("request")(stream)!, "request"),
    ...vectors.plain.datagrams.map(({ bytes }) =>
      plain.datagram(plain.readDatagram(fromBase64(bytes)).map(encodeForDatagram))
    ),
  ];
  for (let round = 0; round < 4_000; round++) {
    const bytes = samples[round % samples.length]!.slice(0, round % 5 === 0 ? below(random, 99) : undefined);
    for (let left = below(random, 3); left >= 0; left--) {
      bytes[below(random, bytes.length)] = below(random, 256);
    }
    try {
      if (round % 2 === 0) plain.readDatagram(bytes).map(encodeForDatagram);
      else plain.streamReader("request")(bytes);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
    }
  }
});

test("sizes and nesting are limited before memory is allocated", () => {
  const bomb = raw(GOSSIP_MESSAGE_TYPE.compressed, {
    Buf: compress(new Uint8Array(40_000).fill(GOSSIP_MESSAGE_TYPE.user)),
  });
  assert.equal(plain.readDatagram(bomb).length, 1);
  assert.throws(() => plain.readDatagram(plain.datagram([bomb, bomb])), /expands to more than/);
  const nested = [1, 2, 3, 4].reduce(
    (inner) => raw(GOSSIP_MESSAGE_TYPE.compressed, { Buf: compress(inner) }),
    bomb,
  );
  assert.throws(() => plain.readDatagram(nested), /nested too deeply/);
  const read = (bytes: Uint8Array, from = plain) => () => from.streamReader("response")(bytes);
  assert.throws(read(nested), /nested too deeply/);
  assert.throws(read(raw(GOSSIP_MESSAGE_TYPE.pushPull, { Nodes: 2 ** 30 })), /Nodes is not an integer up to/);
  assert.throws(read(raw(GOSSIP_MESSAGE_TYPE.user, { UserMsgLen: 2 ** 30 })), /larger than/);
  assert.throws(read(Uint8Array.of(GOSSIP_MESSAGE_TYPE.encrypted, 255, 0, 0, 0), encrypted), /larger than/);
});

test("LZW has the output of Go's compress/lzw, and restores inputs of every length", () => {
  const data = Uint8Array.from({ length: 70_000 }, (_, i) => Math.floor(i * i / 7) % 251 % 23);
  const hash = createHash("sha256").update(compress(data)).digest("hex");
  assert.equal(hash, "20331d86a97f8f4f2bf8a49f8bb189e4836f7d262a0922816bb85a08b729f59a");
  for (const length of [...Array(500).keys(), data.length]) {
    assert.deepEqual(decompress(compress(data.slice(0, length)), length), data.slice(0, length));
  }
});

test("maps agree with @msgpack/msgpack at each change of width", () => {
  for (const size of [0, 31, 32, 127, 128, 255, 256, 65_535, 65_536, 2 ** 32 - 1]) {
    const struct = { N: size, S: "s".repeat(Math.min(size, 65_536)), T: "ü", F: true, Z: null };
    assert.deepEqual(library.decode(writeStruct([], struct)), struct);
    const read = readStruct(library.encode(struct), 0)!;
    assert.deepEqual([read.integer("N"), read.bytes("S", size).length, read.text("T")], [
      size,
      struct.S.length,
      "ü",
    ]);
  }
});

test("each IP address has one text", () => {
  const texts = ["10.200.0.1", "::ffff:10.200.0.1", "FD00:0:0::01", "::", "1::"].map((ip) =>
    ipText(ipBytes(ip))
  );
  assert.deepEqual(texts, ["10.200.0.1", "10.200.0.1", "fd00::1", "::", "1::"]);
});
