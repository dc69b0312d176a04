import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { ExchangeSender } from "./sender.ts";

test("the server's limit of size is remembered for a minute, so a raised limit needs no restart", async () => {
  let limit = 10;
  class Channel extends EventEmitter {
    publish(...[, , body, , confirm]) {
      if (body.length <= limit) return confirm(null);
      confirm(new Error("channel closed"));
      this.emit(
        "error",
        new Error(`message size ${body.length} is larger than configured max size ${limit}`),
      );
      this.emit("close");
    }
  }
  const clock = new VirtualClock();
  const sender = new ExchangeSender({ confirmChannel: () => new Channel() }, { exchange: "", clock });
  const send = () => sender.send("q", { body: new Uint8Array(11), properties: {} });
  await assert.rejects(send(), RefusedMessage);
  limit = 11;
  await clock.advance(59_999);
  await assert.rejects(send(), RefusedMessage);
  await clock.advance(1);
  assert.equal(await send(), true);
});
