/** A value does not depend on its encoding. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, Method, Service, SILENT } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { MARKS, ROUND } from "./odd_values.ts";
import { testEncodings } from "./suite.ts";

testEncodings(ROUND);

/** Metadata and buckets have rules of their own for values, so only their texts are tested here. */
const TEXTS = MARKS.flatMap((mark) => [`${mark}a${mark}`, `${mark}${"é".repeat(100)}${mark}`]);

@Service("echo")
class Echo {
  @Method({ input: z.object({ body: z.any() }), output: z.object({ body: z.any() }).array() })
  rows(row) {
    return Array.from({ length: 9 }, () => row);
  }

  @Method()
  metadata(_: undefined, ctx: Context): string | undefined {
    return ctx.metadata.get("text");
  }
}

for (const transport of ["ws", "http", "grpc"]) {
  test(`metadata over ${transport} keeps each text that it accepts`, async () => {
    const options = { registry: "memory", transport, log: SILENT };
    await using service = createService({ ...options, address: "127.0.0.1:0" }).handle(Echo);
    await service.start();
    await using mesh = await connect(options);
    const echo = mesh.client<Echo>("echo");
    for (const text of TEXTS) {
      const send = async () =>
        await echo.metadata(undefined, { address: service.address!, metadata: { text } });
      if ([...text].some((char) => char < " " || char === "\x7f")) await assert.rejects(send, TypeError);
      else assert.equal(await send(), text.toWellFormed());
    }
  });
}

test("a call carries a key __proto__ as a field, and changes no prototype", async () => {
  const options = { registry: "memory", log: SILENT };
  await using service = createService({ ...options, address: "127.0.0.1:0" }).handle(Echo);
  await service.start();
  await using mesh = await connect({
    ...options,
    callInterceptors: [(next) => (call) => (call.input, next(call))],
  });
  const json = '{"a":{"__proto__":{"admin":true},"url":"http://a/"}}';
  const body = JSON.parse(json, (key, value) => key === "url" ? new URL(value) : value);
  for (const row of await mesh.client<Echo>("echo").rows({ body })) {
    assert.equal(JSON.stringify(row.body), json);
    assert.equal(Object.getPrototypeOf(row.body.a), Object.prototype);
  }
});

test("a bucket keeps each text, as a value and as the name of a field", async () => {
  await using mesh = await connect({ registry: "memory", settings: { kv: "sqlite:" }, log: SILENT });
  const bucket = mesh.use(kv("texts", z.record(z.string(), z.string())));
  const value = Object.fromEntries(TEXTS.map((text) => [text, text]));
  await bucket.set("all", value);
  assert.deepEqual(await bucket.get("all"), value);
});
