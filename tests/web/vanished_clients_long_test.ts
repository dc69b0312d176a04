/** On real servers and in real time: which clients of a WebSocket are gone after a minute. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Method, Service } from "../../mod.ts";
import { createSocketClient } from "../../web/client/sockets.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { commandDoor, HAS_NATIVE_SERVER, publicDoor } from "../support/entry_points.ts";

const present = new Set<string>();

@Service("chat")
class Chat {
  @Method({ kind: "bidi", endless: true })
  async *live(names, ctx) {
    const { value: name } = await names[Symbol.asyncIterator]().next();
    present.add(name);
    ctx.signal.addEventListener("abort", () => present.delete(name));
    while (!ctx.signal.aborted) {
      if (name.endsWith("in a busy room")) yield "news";
      await sleep(700);
    }
  }
}

/** Joins, and then reads without ever answering. */
async function joinMutely(address: string, name: string) {
  const socket = connect(Number(address.split(":")[1]), "127.0.0.1").on("error", () => {});
  socket.write(
    `GET /chat/live HTTP/1.1\r\nHost: ${address}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n` +
      `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${btoa("0123456789abcdef")}\r\n\r\n`,
  );
  await once(socket, "data");
  const text = new TextEncoder().encode(JSON.stringify(name));
  socket.resume().write(new Uint8Array([0x81, 0x80 + text.length, 0, 0, 0, 0, ...text]));
  return { [Symbol.dispose]: () => socket.destroy() };
}

test(
  "a client that answers no ping is gone after 80 s, and a quiet page stays",
  { timeout: 150_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const site = async (namespace, settings) =>
      stack.use(await publicDoor([Chat], { namespace, web: defineWeb({ expose: "chat", ...settings }) }));
    const doors = {
      own: await site(undefined, {}),
      api: stack.use(await commandDoor("api", "--expose chat")),
      ...HAS_NATIVE_SERVER && { native: await site("native", { server: "native" }) },
      ..."Bun" in globalThis &&
        { idle: await site("idle", { server: "native", websocket: { idleTimeout: 300, message() {} } }) },
    };
    const staying = "idle" in doors ? ["idle mute", "idle mute in a busy room"] : [];
    const pages = [];
    for (const [name, { address }] of Object.entries(doors)) {
      for (const who of ["mute", "mute in a busy room"]) {
        stack.use(
          await joinMutely(address, `${name} ${who}`),
        );
      }
      pages.push(createSocketClient("chat", { url: `http://${address}` }).live(`${name} page`));
      staying.push(`${name} page`);
    }
    await sleep(20_000);
    assert.equal(present.size, 3 * pages.length);
    await sleep(62_000);
    assert.deepEqual([...present].sort(), staying.sort());
    for (const page of pages) page.cancel();
  },
);
