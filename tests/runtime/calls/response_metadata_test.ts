/** Response headers, trailers, error details and `totalTimeout` work alike over every protocol. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { inspect } from "node:util";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  definitionOf,
  type Mesh,
  type Metadata,
  Method,
  MuonError,
  Service,
  SILENT,
} from "../../../mod.ts";
import { parseError, stringifyError } from "../../../runtime/transport/requests/errors.ts";

const DETAILS = [{ type: "a.Message", value: Uint8Array.of(8, 200, 1) }, { type: "a.Hint", value: { n: 1 } }];

function setBoth(ctx: Context): void {
  ctx.setHeader({ "x-head": "grüß" });
  ctx.setTrailer({ "x-tail": "secret" });
}

@Service("meta")
class Meta {
  @Method({ input: z.boolean(), output: z.number() })
  one(fails: boolean, ctx: Context) {
    setBoth(ctx);
    if (fails) throw new MuonError("aborted", "no", { details: DETAILS });
    return 1;
  }

  @Method({ input: z.string(), output: z.number(), idempotent: true })
  async *many(then: string, ctx: Context) {
    setBoth(ctx);
    if (then === "set after await") ctx.setHeader(await Promise.resolve({ "x-late": "1" }));
    yield 1;
    if (then === "fail") throw new MuonError("aborted", "no");
    if (then === "wait" && !ctx.signal.aborted) await once(ctx.signal, "abort");
    assert.throws(() => ctx.setHeader({ "x-late": "1" }), /have been sent/);
  }

  @Method({ input: z.record(z.string(), z.string()) })
  set(header: Record<string, string>, ctx: Context) {
    ctx.setHeader(header);
  }

  @Method()
  async relay(_: void, ctx: Context): Promise<void> {
    await ctx.call("meta", "Meta.One", true);
  }
}

function assertBoth(header: Metadata, trailer: Metadata): void {
  assert.deepEqual([header.get("x-head"), trailer.get("x-tail")], ["grüß", "secret"]);
  assert.deepEqual([header.has("x-tail"), trailer.has("x-head"), trailer.has("muon-error")], [
    false,
    false,
    false,
  ]);
}

function failure(call: Promise<unknown>): Promise<MuonError> {
  return call.then(() => assert.fail("the call succeeded"), (error) => error);
}

describe("response metadata", () => {
  const memory = { registry: "memory", broker: "memory", log: SILENT } as const;
  const service = createService({ ...memory, grpc: true }).handle(Meta);
  let mesh: Mesh;
  const over = (scheme: string) =>
    mesh.client(definitionOf(Meta), { address: `${scheme}://${service.address}` });

  before(async () => {
    await service.start();
    mesh = await connect(memory);
  });
  after(async () => {
    await mesh[Symbol.asyncDispose]();
    await service.stop();
  });

  for (const scheme of ["ws", "http", "grpc-web", "grpc"]) {
    test(`${scheme}: a call and a stream have headers and trailers`, async () => {
      const call = over(scheme).one(false);
      assertBoth(await call.header, await call.trailer);
      const stream = over(scheme).many("end");
      const header = await stream.header;
      assert.deepEqual(await Array.fromAsync(stream), [1]);
      assertBoth(header, await stream.trailer);
    });

    test(`${scheme}: an error has headers, trailers and details, and does not print the metadata`, async () => {
      const error = await failure(over(scheme).one(true));
      assertBoth(error.header, error.trailer);
      assert.deepEqual([error.id, error.details], ["meta", DETAILS]);
      assert.doesNotMatch(inspect({ ...error }) + JSON.stringify(error), /secret|trailer/);
      const late = await failure(Array.fromAsync(over(scheme).many("fail")));
      assertBoth(late.header, late.trailer);
    });

    test(`${scheme}: headers that are too large or reserved fail the call`, async () => {
      await assert.rejects(over(scheme).set({ large: "x".repeat(200_000) }), {
        status: "resource_exhausted",
      });
      await assert.rejects(over(scheme).set({ "Content-Length": "0" }), { status: "internal" });
    });

    test(`${scheme}: totalTimeout ends a stream that has begun`, async () => {
      const stream = over(scheme).many("wait", { totalTimeout: 100 });
      await assert.rejects(Array.fromAsync(stream), { status: "deadline_exceeded" });
    });
  }

  test("mucp sends headers as trailers", async () => {
    const { trailer, details } = await failure(over("mucp").one(true));
    assert.deepEqual([trailer.toJSON(), details], [{ "x-head": "grüß", "x-tail": "secret" }, DETAILS]);
  });

  test("stringifyError and parseError keep metadata and details for transports of plugins", async () => {
    const { header, trailer, details } = parseError(stringifyError(await failure(over("ws").one(true))));
    assertBoth(header, trailer);
    assert.deepEqual(details, DETAILS);
  });

  test("the metadata of a handler's own failed call does not reach its caller", async () => {
    const { header, trailer } = await failure(over("ws").relay());
    assert.equal(header.size + trailer.size, 0);
  });

  test("server-sent events have the headers that are set before the first await", async () => {
    const events = (then: string) =>
      fetch(`http://${service.address}/meta.Meta/Many?message="${then}"`, {
        headers: { accept: "text/event-stream" },
      });
    const response = await events("end");
    assert.ok(response.headers.has("x-head"));
    assert.match(await response.text(), /data: 1\n\nevent: end/);
    assert.match(await (await events("set after await")).text(), /event: error.*before the first await/s);
  });
});
