// test: once
// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import { Redis } from "ioredis";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { checkDataLoss } from "./settings.ts";

test("a server that is loading its append-only file does not count as one without it", {
  skip: without("redis"),
}, async () => {
  await using server = await startServer("redis", { args: ["--enable-debug-command", "local"] });
  const [admin, client] = [new Redis(server.url), new Redis(server.url)];
  using _ = { [Symbol.dispose]: () => [admin, client].forEach((one) => one.disconnect()) };
  await Promise.all(Array.from({ length: 8_000 }, (_, n) => admin.set(`key ${n}`, "")));
  await admin.config("SET", "key-load-delay", "100");
  let isLoaded = false;
  const loading = admin.debug("LOADAOF").finally(() => isLoaded = true);
  await until(async () => isLoaded || /^loading:1/m.test(await client.info()));
  const risks = [];
  await checkDataLoss(client, {
    dataLoss: { check: ({ settings }) => void risks.push(...settings) },
    address: { text: server.url },
    content: { description: "writes", expires: false },
    dataKey: "key 0",
  }).catch((error) => assert.match(error.message, /^LOADING/));
  await loading;
  assert.deepEqual(risks, []);
});
