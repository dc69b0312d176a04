/** muon among other gRPC servers: what it retries, and what it says to a call at the wrong address. */
import { Code, ConnectError } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:http2";
import { test } from "node:test";
import { createService, Method, MuonError, Service, SILENT } from "../../../mod.ts";
import { CartService } from "../../fixtures/proto/shop_muon.ts";
import { Shop } from "../../fixtures/proto/shop_pb.ts";
import { ProtoShop, ShopService } from "../../fixtures/proto_shop.ts";

const memory = { registry: "memory", broker: "memory", log: SILENT, policy: { timeout: 60_000 } } as const;

test("another library's UNAVAILABLE is retried only for an idempotent method", async (t) => {
  let calls = 0;
  let code = Code.Unavailable;
  const getItem = () => {
    if (++calls < 3) throw new ConnectError("upstream connect error", code);
    return { id: 1n };
  };
  const server = createServer(connectNodeAdapter({ routes: (to) => to.service(Shop, { getItem }) }));
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = `grpc://127.0.0.1:${server.address().port}`;
  const endpoints = ShopService.endpoints.map((endpoint) => ({ ...endpoint, idempotent: false }));
  const cases = [
    [ShopService, Code.Unavailable, 3],
    [{ ...ShopService, endpoints }, Code.Unavailable, 1],
    [ShopService, Code.Internal, 1],
  ];
  for (const [definition, thrown, attempts] of cases) {
    @Service("front")
    class Front {
      @Method()
      ask(_, ctx) {
        return ctx.client(definition, { address }).getItem({}).then(() => true, () => false);
      }
    }
    await using service = createService(memory).handle(Front);
    await service.start();
    const askWithoutHandler = () =>
      service.client(definition, { address }).getItem({}).then(() => true, () => false);
    for (const ask of [() => service.client("front").ask(), askWithoutHandler]) {
      [calls, code] = [0, thrown];
      assert.deepEqual([await ask(), calls], [attempts === 3, attempts]);
    }
  }
});

test("the unavailable of a handler of muon is not retried", async () => {
  let calls = 0;
  const getItem = () => Promise.reject(new MuonError("unavailable", `call ${++calls}`));
  @Service("front")
  class Front {
    @Method()
    ask(address, ctx) {
      return ctx.client(CartService, { address }).getItem({}).catch((error) => error.detail);
    }
  }
  await using service = createService(memory).handle(CartService, { getItem }).handle(Front);
  await service.start();
  assert.equal(await service.client("front").ask(`grpc://${service.address}`), "call 1");
});

test("the error for an unknown method of a .proto service says to check the address or the file", async () => {
  await using service = createService(memory).handle(ProtoShop);
  await service.start();
  const options = { address: `grpc://${service.address}` };
  await assert.rejects(async () => await service.client(CartService).getItem({}, options), {
    status: "unimplemented",
    detail: /\. Check the address: this node serves only acme\.shop\.v1\.Shop$/,
  });
  await assert.rejects(async () => await service.call("acme.shop.v1", "Shop.Refund", {}, options), {
    detail: /\. Check that the caller and this node have the same \.proto file$/,
  });
});

test("a stream sends the headers that are set when it begins to read, and later ones as trailers", async (t) => {
  async function* haggle(offers, ctx) {
    await new Promise((resolve) => setTimeout(resolve));
    if (ctx.metadata.get("early")) ctx.setHeader({ session: "1" });
    for await (const offer of offers) {
      ctx.setHeader({ late: "2" });
      yield offer;
    }
  }
  const shop = Object.assign(new ProtoShop(), { haggle });
  await using service = createService(memory).handle(shop);
  await service.start();
  const session = connect(`http://${service.address}`);
  t.after(() => session.destroy());
  const head = {
    ":method": "POST",
    ":path": "/acme.shop.v1.Shop/Haggle",
    "content-type": "application/grpc",
  };
  const emptyOffer = new Uint8Array(5);

  const waiting = session.request({ ...head, "grpc-timeout": "5S", early: "yes" });
  assert.equal((await once(waiting, "response"))[0].session, "1");
  waiting.end(emptyOffer);
  const [trailers] = await once(waiting.resume(), "trailers");
  assert.deepEqual([trailers["grpc-status"], trailers.late, trailers.session], ["0", "2", undefined]);

  const sending = session.request(head);
  sending.end(emptyOffer);
  assert.equal((await once(sending, "response"))[0].late, "2");
});
