/** What the edition changes on the edge besides the access to methods. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { edge, Method, Service, Subscribe, system } from "../../edge.ts";
import { createMemoryRegistry } from "../../runtime/registry/memory.ts";
import { lineLogger, SILENT } from "../../runtime/system/log.ts";

const edition = 2027;

function shop(name, options) {
  @Service(name, options)
  class Shop {
    @Method({ http: `GET /${name}` })
    open() {}
  }
  return Shop;
}

function mailer(options) {
  @Service("mailer", options)
  class Mailer {
    @Subscribe("placed", { queue: "mail" })
    mail() {}
  }
  return Mailer;
}

const send = (app, path, init) => app.fetch(new Request(`https://shop.example${path}`, init), {});

test("strangers get the readiness only while a class of the edge lacks the edition", async () => {
  const statusOf = async (classes) => (await send(edge(classes, { log: SILENT }), "/readyz")).status;
  const [Old, New] = [shop("old", {}), shop("new", { edition })];
  assert.deepEqual([await statusOf([Old]), await statusOf([Old, New]), await statusOf([New])], [
    200,
    200,
    403,
  ]);
});

test("strangers cannot push events to an edge that has classes with and without the edition", async () => {
  const app = edge([mailer({}), shop("new", { edition })], {
    log: SILENT,
    registry: createMemoryRegistry({ system: system() }),
    advertise: "https://shop.example",
    settings: { edge_secret: "0123456789abcdef" },
  });
  const response = await send(app, "/.muon/push", { method: "PUT", body: "{}" });
  assert.equal(response.status, 403);
});

test("a subscription that gets no events fails the first request with the edition, and is only logged without", async () => {
  const lines = [];
  const log = lineLogger((line) => lines.push(line));
  const first = (service, options) =>
    send(edge([mailer(service), shop("shop")], { log, ...options }), "/shop");
  assert.equal((await first({})).ok, true);
  assert.match(lines.join(), /a part of this service cannot work.*MUON_EDGE_SECRET/);
  await assert.rejects(first({ edition }), /MUON_EDGE_SECRET/);
  await assert.rejects(first({}, { public: "all" }), /MUON_EDGE_SECRET/);
});
