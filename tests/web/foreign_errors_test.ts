/** The text of a library's error stays inside, and a value that a schema refuses stays out of the log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { jsonLogger, Method, MuonError, Service } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { edgeDoor, fetchDoor, publicDoor } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";

const failure = (name) => Object.assign(new Error("no response from db.internal"), { name });
const input = z.object({ name: z.string() });

@Service("shop")
class Shop {
  @Method({ input, http: "GET /foreign" })
  foreign({ name }) {
    throw failure(name);
  }

  @Method({ input, output: z.int(), http: "GET /stream" })
  async *stream({ name }) {
    yield 1;
    throw failure(name);
  }

  @Method({ http: "GET /own" })
  own() {
    throw new MuonError("deadline_exceeded", "the bank is slow", { cause: failure("TimeoutError") });
  }

  @Method({ input: v.object({ password: v.pipe(v.string(), v.regex(/\d/)) }), http: "GET /signup" })
  signup() {}
}

const DOORS = {
  "a public port": (options) => publicDoor([Shop], options),
  "the edge": (options) => edgeDoor([Shop], options),
  async "a gateway"({ log, web }) {
    const parts = new AsyncDisposableStack();
    const { service } = parts.use(await publicDoor([Shop], { log }));
    const gateway = parts.use(await testGateway({ mesh: service, log, web }));
    return Object.assign(parts, { send: parts.use(await fetchDoor(gateway.fetch)).send });
  },
};

for (const [place, open] of Object.entries(DOORS)) {
  test(`${place} sends the status of a foreign error, and only the log has its text`, async () => {
    const lines = [];
    await using door = await open({ web: defineWeb(), log: jsonLogger((line) => lines.push(line)) });
    const statuses = { TimeoutError: "deadline_exceeded", AbortError: "canceled", TypeError: "internal" };
    for (const [name, status] of Object.entries(statuses)) {
      for (const path of ["/foreign", "/stream"]) {
        const { text } = await door.send(`GET ${path}?name=${name}`, {
          headers: { accept: "text/event-stream" },
        });
        assert.match(text, new RegExp(`"status":"${status}"`));
        assert.doesNotMatch(text, /db\.internal/);
      }
    }
    assert.match(lines.join(), /deadline_exceeded.*no response from db\.internal/);
    assert.match((await door.send("GET /own")).text, /the bank is slow/);
  });

  test(`${place} logs which field a schema has refused, but not its secret`, async () => {
    const lines = [];
    await using door = await open({ web: defineWeb(), log: jsonLogger((line) => lines.push(line)) });
    assert.equal((await door.send("GET /signup?password=horse-battery")).status, 400);
    assert.match(lines.join(), /password: Invalid format/);
    assert.doesNotMatch(lines.join(), /horse-battery/);
  });
}
