/** The option `edition` has no effect. Records and descriptions name the edition for gateways of 0.1.0. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { edge } from "../../../edge/mod.ts";
import { createService, definitionOf, jsonLogger, Method, Service, SILENT } from "../../../mod.ts";
import { Workflow } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { ShopService } from "../../fixtures/proto_shop.ts";

function classWith(options) {
  @Service("shop", options)
  class Shop {
    @Method()
    buy() {}

    @Workflow()
    order() {}
  }
  return Shop;
}

test("edition: 2027 changes no definition, and is not logged", async () => {
  assert.equal(
    JSON.stringify(definitionOf(classWith({ edition: 2027 }))),
    JSON.stringify(definitionOf(classWith({}))),
  );
  for (const [ofClass, ofProcess] of [[2027, undefined], [undefined, 2027], [2027, 2027]]) {
    const lines = [];
    const log = jsonLogger((line) => lines.push(line), { level: "debug" });
    await using service = createService({ ...inMemory({ isolated: true }), log, edition: ofProcess })
      .handle(classWith({ edition: ofClass })).subscribe("placed", () => {}, { everyNode: true });
    await service.start();
    assert.doesNotMatch(lines.join(), /edition|"warn"/);
  }
});

test("any other edition fails", async () => {
  const message = /edition has no effect, and can only be 2027: current value is .*; remove it/;
  for (const edition of [2026, 2028, "2027", "community", 2]) {
    assert.throws(() => definitionOf(classWith({ edition })), message);
    await assert.rejects(
      createService({ ...inMemory(), name: "shop", log: SILENT, edition }).start(),
      message,
    );
  }
});

test("each method's record and each description name the edition, also without the option", async () => {
  const options = { ...inMemory({ isolated: true }), log: SILENT };
  const handlers = { getItem() {}, watch() {}, upload() {}, haggle() {} };
  await using service = createService(options).handle(classWith({})).handle(ShopService, handlers);
  await service.start();
  for (const name of ["shop", ShopService.name]) {
    const [{ endpoints }] = await service.registry.getService(name);
    assert.ok(endpoints.length > 1);
    for (const { metadata } of endpoints) assert.equal(metadata.muon_edition, "2027");
    assert.equal((await service.call(name, "Debug.Describe", {})).edition, 2027);
  }
});

test("the edge names the edition in its description", async () => {
  @Service("shop")
  class Shop {}
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  const request = new Request("http://localhost/shop.Debug/Describe", init);
  assert.equal((await (await edge(Shop, { log: SILENT }).internal.fetch(request)).json()).edition, 2027);
});
