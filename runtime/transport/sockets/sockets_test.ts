import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { SocketAdapter } from "./adapter.ts";
import { transportOverSockets } from "./sockets.ts";

describe("a transport over sockets", () => {
  const dial = () => Promise.reject(new Error("no"));

  test("a message size that has no room for a frame is refused", () => {
    const system = createVirtualSystem();
    assert.throws(
      () => transportOverSockets({ name: "tiny", dial, maxMessage: 1_000 }, { system }),
      /maxMessage of the transport "tiny" must be a whole number from \d+: current value is 1000/,
    );
  });

  test("sends one message at a time, and closes after the last", async () => {
    const happened: string[] = [];
    const sent: (() => void)[] = [];
    const socket = new SocketAdapter({
      messages: (async function* () {
        yield utf8("in");
        await new Promise(() => {});
      })(),
      send(message) {
        happened.push(`sends ${message.length}`);
        return new Promise((resolve) => sent.push(resolve));
      },
      close: () => void happened.push("closes"),
    });
    socket.listen({
      message: (message) => happened.push(`got ${message.length}`),
      drain: () => happened.push("drained"),
      close: (code) => happened.push(`closed ${code}`),
    });
    socket.send(new Uint8Array(1));
    socket.send(new Uint8Array(2));
    assert.equal(socket.buffered, 3);
    socket.close();
    await new Promise((resolve) => setTimeout(resolve));
    assert.deepEqual(happened, ["sends 1", "got 2"]);
    sent.shift()!();
    await Promise.resolve();
    sent.shift()!();
    await Promise.resolve();
    assert.deepEqual(happened, ["sends 1", "got 2", "sends 2", "closes"]);
    socket.terminate();
    assert.equal(happened.at(-1), "closed 1006");
  });

  test("a socket that cannot send is closed", () => {
    const happened: string[] = [];
    const socket = new SocketAdapter({
      messages: (async function* () {})(),
      send() {
        throw new Error("broken pipe");
      },
      close: () => void happened.push("closes"),
    });
    socket.listen({
      message() {},
      drain() {},
      close: (code, reason) => happened.push(`closed ${code} ${reason}`),
    });
    socket.send(new Uint8Array(1));
    assert.deepEqual(happened, ["closes", "closed 1006 broken pipe"]);
  });
});
