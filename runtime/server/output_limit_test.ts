/** A service's own `maxMessage` limits its outputs, whatever its caller would take. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect, createService, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";

const LIMIT = 100_000;
const Size = z.object({ size: z.int() });
const TOO_LARGE = { status: "resource_exhausted", detail: /the output has \d+ bytes.*limit maxMessage/ };

@Service("large")
class Large {
  @Method({ input: Size, output: z.string(), http: "GET /text" })
  text({ size }) {
    return "ü".repeat(size / 2);
  }

  @Method({ input: Size, output: z.string() })
  async *items({ size }) {
    yield "ü".repeat(size / 2);
  }

  @Method({ input: Size, output: z.instanceof(Uint8Array), http: "GET /file", download: true })
  file({ size }) {
    return new Uint8Array(size);
  }
}

const options = { log: SILENT, limits: { maxMessage: LIMIT } };

test("a caller with a higher limit gets no larger output or item", async () => {
  for (const transport of ["ws", "http", "grpc"]) {
    const plugins = { ...inMemory({ isolated: true }), transport };
    await using service = createService({ ...plugins, ...options });
    await service.handle(Large).start();
    await using mesh = await connect({ ...plugins, log: SILENT });
    const large = mesh.client("large");
    assert.equal((await large.text({ size: LIMIT - 10 })).length, LIMIT / 2 - 5);
    await assert.rejects(large.text({ size: LIMIT + 2 }), TOO_LARGE);
    await assert.rejects(Array.fromAsync(large.items({ size: LIMIT + 2 })), TOO_LARGE);
    await assert.rejects(large.file({ size: LIMIT + 2 }), TOO_LARGE);
  }
});

test("neither does a page, and a file counts without its base64", async () => {
  const site = { web: defineWeb({}), publicAddress: "127.0.0.1:0" };
  await using service = createService({ ...inMemory({ isolated: true }), ...options, ...site });
  await service.handle(Large).start();
  const get = async (path, size) => {
    const response = await fetch(`http://${service.publicAddress}${path}?size=${size}`);
    await response.arrayBuffer();
    return response.status;
  };
  for (const path of ["/text", "/file"]) {
    assert.deepEqual([await get(path, LIMIT - 10), await get(path, LIMIT + 10)], [200, 500], path);
  }
});
