// test: heavy
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { isValue, Metadata } from "../../base/model/metadata.ts";
import { below, seeded } from "../../base/system/random.ts";
import { concat, utf8 } from "../../base/util/bytes.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { frame, greeted, hex, testHead, TestPair, toHex } from "../../../tests/support/worlds/muon_v1.ts";
import { socketPair } from "../memory/socket_pair.ts";
import { ConnectionFactory, ServerConnections } from "./connections.ts";
import { CALL } from "./frames.ts";
import { KeysIn, KeysOut, metadataRoom } from "./header_table.ts";
import { CROWD, OVERHEAD, WIRE } from "./limits.ts";
import { ProtocolError, Reader } from "./reader.ts";
import { Writer } from "./writer.ts";

const SIZE = 1_000;
/** What a token of that size takes of a table. */
const COST = SIZE + OVERHEAD;

const CANCELED = new MuonError("canceled", "enough");

/** Tokens differ only in their middle, as tokens whose two ends are fixed. */
const tokenOf = (user: number, size = SIZE) => `Bearer ${"x".repeat(50)}${user}`.padEnd(size, "y");
const as = (authorization: string) => ({ metadata: Metadata.from({ authorization }) });

/** Both sides of one direction of a connection. */
class Tables {
  readonly #out = new KeysOut();
  readonly #in = new KeysIn();
  readonly #tokens: number;

  constructor(tokens: number) {
    this.#tokens = tokens;
  }

  write(metadata: Metadata): Uint8Array {
    const writer = new Writer();
    writer.begin(0, 0, metadataRoom(metadata));
    writer.take();
    this.#out.write(writer, metadata, 8, this.#tokens);
    return writer.take();
  }

  read(bytes: Uint8Array, maxMetadata = 16_384): Metadata | number {
    const reader = new Reader(bytes);
    return this.#in.read(reader, { maxMetadata, keys: 8, tokens: this.#tokens });
  }

  /** Passes a token, checks that it arrives, and returns how it was sent. */
  pass(token: string): string {
    const bytes = this.write(as(token).metadata);
    assert.equal(this.read(bytes).get("authorization"), token);
    const value = toHex(bytes.subarray(bytes[1] < 2 ? 3 + "authorization".length : 2));
    return { "0100": "number", "0101": "stored", "0102": "restart" }[value.slice(0, 4)] ?? "text";
  }
}

describe("the table of tokens", () => {
  test("a token is sent once, unless it is short or larger than the table", () => {
    const tables = new Tables(4_096);
    const twice = (size: number) => [tables.pass(tokenOf(1, size)), tables.pass(tokenOf(1, size))];
    assert.deepEqual(twice(4_096 - OVERHEAD + 1), ["text", "text"]);
    assert.deepEqual(twice(127), ["text", "text"]);
    assert.deepEqual(twice(128), ["stored", "number"]);
    assert.deepEqual(twice(SIZE), ["stored", "number"]);
  });

  test("other long values are not stored", () => {
    const tables = new Tables(4_096);
    const metadata = Metadata.from({ baggage: tokenOf(1) });
    tables.write(metadata);
    assert.ok(tables.write(metadata).length > SIZE);
  });

  test("a full table keeps its tokens for 16 misses each, and then restarts", () => {
    const tables = new Tables(2 * COST);
    for (const [first, second, third] of [[1, 2, 3], [3, 4, 5], [5, 1, 2]]) {
      assert.equal(tables.pass(tokenOf(first)), first === 1 ? "stored" : "number");
      assert.equal(tables.pass(tokenOf(second)), "stored");
      for (let miss = 1; miss < 32; miss++) assert.equal(tables.pass(tokenOf(third)), "text");
      assert.equal(tables.pass(tokenOf(second)), "number");
      assert.equal(tables.pass(tokenOf(third)), "restart");
    }
  });

  test("a token that fills the table alone replaces the token before it", () => {
    const tables = new Tables(COST);
    tables.pass(tokenOf(1));
    const sent = Array.from({ length: 17 }, () => tables.pass(tokenOf(2)));
    assert.deepEqual(sent.slice(14), ["text", "restart", "number"]);
  });

  test("after a restart, the same bytes mean the new token, even if the restart was refused as too large", () => {
    for (const maxMetadata of [16_384, 1]) {
      const tables = new Tables(4_096);
      const first = hex("01 00 0161 0100 00");
      tables.read(hex("01 00 0161 0101 03 616461"));
      assert.equal(tables.read(first).get("a"), "ada");
      assert.equal(tables.read(first), tables.read(first), "the metadata of one caller is decoded once");
      tables.read(hex("01 00 0161 0102 03 626f62"), maxMetadata);
      assert.equal(tables.read(first).get("a"), "bob");
    }
  });

  test("the same key, and the same short token, are stored each time that the peer says so", () => {
    const tables = new Tables(4_096);
    for (let i = 0; i < 2; i++) tables.read(hex("01 01 0162 0163"));
    assert.equal(tables.read(hex("01 03 0164")).get("b"), "d");
    for (let i = 0; i < 2; i++) tables.read(hex("01 00 0161 0101 03 616461"));
    assert.equal(tables.read(hex("01 00 0161 0100 01")).get("a"), "ada");
  });

  test("a number counts towards maxMetadata like the token that it stands for", () => {
    const tables = new Tables(4_096);
    const { metadata } = as("é".repeat(200));
    const size = "authorization".length + 400;
    for (let i = 0; i < 2; i++) assert.equal(tables.read(tables.write(metadata), size - 1), size);
    assert.deepEqual([...tables.read(tables.write(metadata), size)], [...metadata]);
  });

  test("values of one character, and values that begin like a command, are texts", () => {
    const tables = new Tables(4_096);
    const metadata = Metadata.from({ a: "\t", b: "", c: "", authorization: "x" });
    for (let i = 0; i < 2; i++) assert.deepEqual([...tables.read(tables.write(metadata))], [...metadata]);
    assert.throws(() => tables.read(hex("01 00 0161 02 0000")), /control character/);
  });

  test("any sequence of metadata arrives unchanged, and fits the room that was reserved", () => {
    const letters = ["a", "é", "緑", "🎁", "\ud800", "\ud801"];
    for (let seed = 1; seed <= 60; seed++) {
      const random = seeded(seed);
      const tables = new Tables([0, 300, 1_500, 6_000][seed % 4]);
      const tokens = Array.from(
        { length: 1 + below(random, 12) },
        () => letters[below(random, letters.length)].repeat([1, 127, 128, 200, 700][below(random, 5)]),
      );
      for (let call = 0; call < 400; call++) {
        const others = Array.from({ length: below(random, 3) }, () => [`k${below(random, 12)}`, "v"]);
        others.splice(below(random, 3), 0, ["authorization", tokens[below(random, tokens.length)]]);
        const metadata = Metadata.from(others);
        const bytes = tables.write(metadata);
        assert.ok(bytes.length <= metadataRoom(metadata), `seed ${seed}`);
        const limit = below(random, 8) === 0 ? 100 : 16_384;
        const read = tables.read(bytes, limit);
        if (metadata.byteLength > limit) assert.equal(read, metadata.byteLength, `seed ${seed}`);
        else assert.deepEqual(read.pairs, metadata.pairs.map((text) => text.toWellFormed()), `seed ${seed}`);
      }
    }
  });
});

describe("malformed commands", () => {
  const cases = [
    { what: "an unknown number", value: "0100 00", error: /token 0 is not stored/ },
    {
      what: "a number that a restart has dropped",
      before: 2,
      value: "0102 0162 00 0162 0100 01",
      error: /1 is not/,
    },
    { what: "a missing number", value: "0100", error: /cut short/ },
    { what: "a token that is cut short", value: "0101 02 61", error: /cut short/ },
    { what: "a control character", value: "0101 02 610a", error: /control character/ },
    { what: "bytes that are no UTF-8", value: "0101 01 ff", error: /no UTF-8/ },
    { what: "a token above the limit", value: "0102 8101", error: /has 129 bytes, more than 128/ },
    { what: "a token above what is left", before: 2, value: "0101 01 61", error: /has 1 bytes, more than 0/ },
    { what: "empty tokens without end", before: 3, value: "0101 00", error: /more than 192 bytes of tokens/ },
    { what: "an unknown command", value: "0103", error: /control character/ },
    {
      what: "a command to a peer without a table",
      tokens: 0,
      value: "0101 0161",
      error: /control character/,
    },
  ];
  for (const { what, before = 0, tokens = 3 * OVERHEAD, value, error } of cases) {
    test(`${what} closes the connection`, async () => {
      const { end } = await greeted({ tokens });
      const call = (id: number, metadata: string) =>
        end.session.receive(frame(CALL, id, `00 0161 0162 0163 00 ${metadata}`));
      for (let i = 0; i < before; i++) call(1 + 2 * i, "01 00 0161 0101 00");
      call(99, `02 00 0161 ${value}`);
      assert.match((await end.session.closed).detail, error);
      assert.equal(end.calls.length, before);
    });
  }

  test("damaged metadata is refused, or has valid values within the limit", () => {
    const outcomes = new Set<string>();
    for (let seed = 1; seed <= 2_000; seed++) {
      const random = seeded(seed);
      const tables = new Tables(600);
      try {
        for (let call = 0; call < 60; call++) {
          let bytes = tables.write(as(tokenOf(below(random, 6), 130)).metadata);
          if (below(random, 12) === 0) {
            const at = below(random, Math.min(bytes.length, 20));
            const noise = Uint8Array.of(below(random, below(random, 2) === 0 ? 4 : 256));
            const rest = below(random, 8) === 0 ? [] : [bytes.subarray(at + below(random, 2))];
            bytes = concat([bytes.subarray(0, at), noise, ...rest]);
          }
          const read = tables.read(bytes, 200);
          if (typeof read === "number") assert.ok(read > 200, `seed ${seed}`);
          else assert.ok(read.byteLength <= 200 && read.pairs.every(isValue), `seed ${seed}`);
        }
        outcomes.add("read");
      } catch (error) {
        if (!(error instanceof ProtocolError)) throw error;
        outcomes.add(error.message.replace(/\d+/g, "N"));
      }
    }
    for (const outcome of ["read", "token N is not stored", "a token to store holds a control character"]) {
      assert.ok(outcomes.has(outcome), outcome);
    }
  });
});

describe("tokens on a connection", () => {
  test("tokens are stored only after the peer's HELLO, and only as many as both sides allow", async () => {
    const sizes = [[COST, 2 * COST, 1], [2 * COST, COST, 1], [2 * COST, 2 * COST, 2], [0, COST, 0], [
      COST,
      0,
      0,
    ]];
    for (const [dialler, listener, expected] of sizes) {
      const pair = new TestPair({ dialler: { tokens: dialler }, listener: { tokens: listener } });
      for (const user of [0, 1, 2, 3]) {
        pair.dialler.call(hex(""), as(tokenOf(user)));
        await pair.settle();
      }
      const isStored = (user: number) => {
        pair.dialler.call(hex(""), as(tokenOf(user)));
        return concat(pair.dialler.take()).length < SIZE;
      };
      assert.deepEqual([0, 1, 2, 3].filter(isStored), [1, 2].slice(0, expected));
    }
  });

  test("each call has its own token, while others are refused, canceled, queued, too large or expired", async () => {
    const endings = new Set<string>();
    for (let seed = 1; seed <= 30; seed++) {
      const random = seeded(seed);
      const pair = new TestPair({
        dialler: { queuedCalls: 6 },
        listener: { tokens: 2 * COST, maxStreams: 3, maxMetadata: 1_500, maxMessage: 100_000 },
      });
      const made = [];
      let answered = 0;
      for (let step = 0; step < 600; step++) {
        // The first call is sent before the limit of the peer is known.
        const size = step === 0 || below(random, 10) === 0 ? 2_000 : SIZE;
        const token = tokenOf(below(random, 7), size);
        const body = new Uint8Array([0, 0, 0, 0, 50_000, 200_000][below(random, 6)] + 2);
        body.set([made.length >> 8, made.length]);
        made.push({
          token,
          call: pair.dialler.call(body, { ...as(token), timeout: 1 + below(random, 3_000) }),
        });
        const action = below(random, 8);
        if (action === 0) made.at(-1 - below(random, Math.min(5, made.length))).call.handle.cancel(CANCELED);
        if (action === 1) await pair.clock.advance(500);
        if (action > 3) await pair.settle();
        for (const call of action > 4 ? pair.listener.calls.slice(answered) : []) {
          answered++;
          const { token } = made[call.body[0] << 8 | call.body[1]];
          assert.equal(call.head.metadata.get("authorization"), token, `seed ${seed}`);
          call.reply(hex(""), as(token).metadata);
        }
      }
      assert.deepEqual([pair.dialler.session.over, pair.listener.session.over], [false, false]);
      for (const { token, call } of made) {
        if (call.trailer !== undefined) {
          assert.equal(call.trailer.get("authorization"), token, `seed ${seed}`);
        }
        endings.add(call.error?.status ?? (call.trailer === undefined ? "canceled" : "ok"));
      }
    }
    assert.deepEqual([...endings].sort(), ["canceled", "deadline_exceeded", "ok", "resource_exhausted"]);
  });

  for (const side of ["dialler", "listener"]) {
    test(`a ${side} with many connections stores few tokens for a further one, until others close`, async () => {
      const system = createVirtualSystem();
      const listen = () =>
        new ServerConnections(new ConnectionFactory({ system }), {
          accept: (call) => call.reply(utf8("")),
          onConnection: undefined,
        });
      const shared = { dialler: new ConnectionFactory({ system }), listener: listen() };
      await using stack = new AsyncDisposableStack();
      const dial = async () => {
        const [near, far] = socketPair({ schedule: (deliver) => system.platform.endOfTurn(deliver) });
        (side === "listener" ? shared.listener : listen()).add(far, { address: "dialler:1" });
        const factory = side === "dialler" ? shared.dialler : new ConnectionFactory({ system });
        const connection = stack.use(factory.dialled(near, { peer: { address: "listener:1" } }));
        await connection.greeting;
        let sent = 0;
        const { send } = near;
        near.send = (bytes) => (sent += bytes.length, send.call(near, bytes));
        const call = (user: number) =>
          new Promise((reply, fail) =>
            connection.unary(testHead(as(tokenOf(user))), hex(""), { reply, fail })
          );
        /** Returns how many of ten tokens are sent only once. */
        const stored = async () => {
          for (let i = 0; i < 20; i++) await call(i % 10);
          return 20 - Math.floor(sent / SIZE);
        };
        return { connection, stored };
      };
      const opened = [];
      for (let i = 0; i <= CROWD.connections; i++) opened.push(await dial());
      assert.ok(10 * COST < WIRE.tokens);
      assert.equal(await opened.at(-2).stored(), 10);
      assert.equal(await opened.at(-1).stored(), Math.floor(CROWD.tokens / COST));
      for (const { connection } of opened.slice(0, 2)) await connection[Symbol.asyncDispose]();
      await opened[2].stored();
      assert.equal(await (await dial()).stored(), 10);
    });
  }
});
