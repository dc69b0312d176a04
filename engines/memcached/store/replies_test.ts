import assert from "node:assert/strict";
import { test } from "node:test";
import { below, type Random, seeded } from "../../../runtime/base/system/random.ts";
import { concat, utf8 } from "../../../runtime/base/util/bytes.ts";
import { type Reply, ReplyParser } from "./replies.ts";

const LIMIT = 40;

/** Returns a reply and its bytes. Values are made of what a parser could take for replies. */
function generate(random: Random): [Reply, Uint8Array] {
  const pick = <T>(...from: T[]) => from[below(random, from.length)]!;
  const cas = pick(0, 1, below(random, 1e6), Number.MAX_SAFE_INTEGER);
  const flag = cas === 0 ? pick("", " c0", " ") : ` c${cas}`;
  const code = pick("VA", "VA", "VA", "HD", "EN", "NS", "EX", "NF", "MN", "SERVER_ERROR");
  const reply = { code, cas, reason: "", value: undefined };
  if (code === "SERVER_ERROR") return [{ ...reply, cas: 0, reason: "é c7" }, utf8(`${code} é c7\r\n`)];
  if (code !== "VA") return [reply, utf8(`${code}${flag}\r\n`)];
  const value = concat(
    Array.from(
      { length: below(random, 20) },
      () => utf8(pick("\r\n", "\r", "\n", "EN\r\n", "VA 1", "\0", "é")),
    ),
  );
  return [
    { ...reply, value: value.length > LIMIT ? undefined : value },
    concat([utf8(`VA ${value.length}${flag}\r\n`), value, utf8("\r\n")]),
  ];
}

/** Returns the replies, and then `"malformed"` if the parser has thrown. */
function parse(bytes: Uint8Array, size: () => number): unknown[] {
  const replies: unknown[] = [];
  const parser = new ReplyParser(LIMIT, (reply) => replies.push(reply));
  try {
    for (let at = 0; at < bytes.length;) parser.push(bytes.slice(at, at += size()));
  } catch (error) {
    assert.ok(error instanceof SyntaxError, String(error));
    replies.push("malformed");
  }
  return replies;
}

test("replies are read as they were sent, and damaged ones alike, however the bytes are split", () => {
  for (let seed = 0; seed < 500; seed++) {
    const random = seeded(seed);
    const sent = Array.from({ length: 1 + below(random, 8) }, () => generate(random));
    const bytes = concat(sent.map(([, bytes]) => bytes)).slice();
    const splits = [() => Infinity, () => 1, () => 1 + below(random, 30)];
    for (const size of splits) {
      assert.deepEqual(
        parse(bytes, size),
        sent.map(([reply]) => reply),
        `seed ${seed}`,
      );
    }
    bytes[below(random, bytes.length)] = below(random, 2) ? below(random, 256) : 0x30 + below(random, 10);
    const [whole, ...others] = splits.map((size) => parse(bytes, size));
    for (const other of others) assert.deepEqual(other, whole, `seed ${seed}`);
  }
});

test("what is no reply is refused, and a huge size allocates nothing", () => {
  const wrong = [
    "HTTP/1.1 400\r\n",
    "HD\n",
    "VA -1\r\n",
    "VA 1\r\nab\r\n",
    "HD c9007199254740993\r\n",
    "x".repeat(2_000),
  ];
  for (const text of wrong) assert.deepEqual(parse(utf8(text), () => 7), ["malformed"], text);
  assert.deepEqual(parse(utf8("VA 9999999999\r\nEN\r\n"), () => 7), []);
});
