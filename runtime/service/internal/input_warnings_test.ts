import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

test("the start warns once about each input that requests cannot reach as its schema says", async () => {
  @Service("shop")
  class Shop {
    @Method({ input: z.object({ photos: z.array(z.file()) }) })
    upload(_) {}
    @Method({ input: v.object({ n: v.number() }), http: "GET /untyped" })
    untyped(_) {}
    @Method({ input: v.object({ n: v.number() }) })
    withoutRoute(_) {}
    @Method({ input: z.void(), http: "POST /logout" })
    logout() {}
    @Method({ input: v.void(), http: "POST /reset" })
    reset() {}
    @Method({ input: z.object({ at: z.date(), data: z.instanceof(Uint8Array) }), http: "POST /typed" })
    typed(_) {}
    @Method({ input: z.string(), http: "GET /text" })
    text(_) {}
    @Method({ input: z.string(), http: "POST /text" })
    inBody(_) {}
    @Method({ input: z.void(), http: "GET /nothing" })
    nothing() {}
    @Method({ input: z.object({ q: z.string() }).optional(), http: "GET /optional" })
    optional(_) {}
  }
  const warnings: string[] = [];
  const log = {
    ...SILENT,
    warn: (text, { method } = {}) => warnings.push(`${method}: ${text}`),
    child: () => log,
  };
  await using service = createService({ ...inMemory(), log }).handle(Shop);
  await service.start();
  assert.equal(warnings.length, 3, warnings.join("\n"));
  assert.match(warnings[0], /^upload: .*z\.instanceof\(Uint8Array\)/);
  assert.match(warnings[1], /^untyped: .*no JSON Schema/);
  assert.match(warnings[2], /^text: .*make the input an object/);
});
