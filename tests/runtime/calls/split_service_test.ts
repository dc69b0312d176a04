/** Nodes of one name and version whose methods differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, definitionOf, Method, Service, SILENT } from "../../../mod.ts";
import { system } from "../../../preset.ts";
import { byEndpoint } from "../../../runtime/selector/filters.ts";
import { inMemory } from "../../../testing.ts";
import { Catalog } from "../../../web/gateway/catalog.ts";

@Service("shop", { handler: "Cart" })
class Cart {
  @Method({ output: z.string() })
  items() {
    return "items";
  }

  @Method({ output: z.string() })
  get() {
    return "cart";
  }
}

@Service("shop", { handler: "Ads" })
class Ads {
  @Method({ output: z.number() })
  count() {
    return 3;
  }

  @Method({ output: z.string() })
  get() {
    return "ad";
  }
}

async function start() {
  const stack = new AsyncDisposableStack();
  const options = { ...inMemory(), log: SILENT };
  for (const part of [Cart, Ads, Cart]) await stack.use(createService(options).handle(part)).start();
  const mesh = stack.use(await connect(options));
  return { mesh, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

test("a call goes to a node that has the method, however the caller names it", async () => {
  await using world = await start();
  const { mesh } = world;
  const byType = mesh.client<Ads & { cartGet(): string; adsGet(): string }>("shop");
  for (let n = 0; n < 30; n++) {
    assert.equal(await mesh.call("shop", "Cart.Items"), "items");
    assert.equal(await mesh.client(definitionOf(Ads)).get(), "ad");
    assert.deepEqual([await byType.count(), await byType.cartGet(), await byType.adsGet()], [
      3,
      "cart",
      "ad",
    ]);
  }
});

test("the filter and the decision know which nodes have the method", async () => {
  await using world = await start();
  let leftOut;
  const explain = ({ nodes }) => leftOut = nodes.map(({ leftOutBy }) => leftOutBy).sort();
  await world.mesh.call("shop", "Ads.Count", undefined, { explain });
  assert.deepEqual(leftOut, ["", "endpoint", "endpoint"]);
  await world.mesh.call("shop", "Debug.Health", undefined, { explain, filters: [byEndpoint("Ads.Count")] });
  assert.deepEqual(leftOut.filter((name) => name === "endpoint=Ads.Count").length, 2);
});

test("tools get the schemas of all nodes", async () => {
  await using world = await start();
  await using catalog = await Catalog.open({ mesh: world.mesh, clock: (await system()).clock });
  const { endpoints } = await catalog.describe(catalog.recordsOf("shop")[0]);
  assert.deepEqual(endpoints.map(({ member, output }) => `${member} ${output.type}`).sort(), [
    "adsGet string",
    "cartGet string",
    "count number",
    "items string",
  ]);
});
