/** A caller can tell the errors that muon raises from those that a called service throws on purpose. */
import assert from "node:assert/strict";
import { once as emitted } from "node:events";
import { createServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { allow, kv, once, Workflow, workflows } from "../../../os/mod.ts";
import { hasUnknownOutcome, isRaisedByMuon } from "../../../runtime/base/model/own_errors.ts";

const notes = kv("notes", z.string());

@Service("shop", { passOn: ["not_found", "unauthenticated"] })
class Shop {
  @Method()
  refuses() {
    throw new MuonError("not_found", "No such order", { notProcessed: true });
  }

  @Method({ interceptors: [allow("admin")] })
  guarded() {}

  @Method({ input: z.string() })
  checked() {}

  @Method()
  stores(key, ctx) {
    return ctx.use(notes).set(key, "text");
  }

  @Method()
  passesOn(method, ctx) {
    return ctx.client("shop")[method]();
  }

  @Method({ interceptors: [once({ by: () => "all" })] })
  books(method, ctx) {
    return method ? ctx.client("shop")[method]() : undefined.typo;
  }

  @Workflow()
  order() {}
}

const errorOf = (call) => call.then(() => assert.fail("the call has succeeded"), (error) => error);

for (const transport of ["memory", "ws", "http", "mucp", "grpc"]) {
  test(`over ${transport}`, async () => {
    const options = { registry: "memory", broker: "memory", transport, log: SILENT };
    await using service = createService({ ...options, settings: { kv: "memory:" } }).handle(Shop);
    await service.start();
    await using mesh = await connect(options);
    const shop = mesh.client("shop");
    const run = workflows(mesh, "shop").order("1");
    await run.start().then(() => run.result());
    const twice = async (method) => {
      const book = () => errorOf(shop.books(method, { idempotencyKey: `key-${method}`, retries: 0 }));
      await book();
      throw await book();
    };
    const calls = {
      own: [
        () => shop.guarded(),
        () => shop.checked(1),
        () => shop.stores("a\nb"),
        () => shop.missing(),
        () => shop.passesOn("guarded"),
        () => run.cancel(),
      ],
      "own, with an unknown outcome": [() => twice(""), () => twice("guarded")],
      deliberate: [() => shop.refuses(), () => shop.passesOn("refuses"), () => twice("refuses")],
    };
    for (const [kind, ofKind] of Object.entries(calls)) {
      for (const call of ofKind) {
        const error = await errorOf(call());
        const found = isRaisedByMuon(error) ? "own" : "deliberate";
        assert.equal(
          hasUnknownOutcome(error) ? `${found}, with an unknown outcome` : found,
          kind,
          String(call),
        );
      }
    }
  });
}

test("the error with which a server of another framework responds is not muon's own", async () => {
  const servers = {
    grpc: createHttp2Server().on(
      "stream",
      (stream) =>
        stream.resume().respond({ "content-type": "application/grpc", "grpc-status": "5" }, {
          endStream: true,
        }),
    ),
    http: createServer((_, response) =>
      response.writeHead(404, { "content-type": "application/json" }).end('{"code":"not_found"}')
    ),
  };
  for (const [transport, server] of Object.entries(servers)) {
    await emitted(server.listen(0, "127.0.0.1"), "listening");
    await using mesh = await connect({ registry: "memory", broker: "memory", log: SILENT });
    const address = `${transport}://127.0.0.1:${server.address().port}`;
    const error = await errorOf(mesh.call("shop", "Shop.Get", {}, { address }));
    server.close();
    assert.deepEqual([error.status, isRaisedByMuon(error)], ["not_found", false]);
  }
});
