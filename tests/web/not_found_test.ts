import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";

@Service("greeter")
class Greeter {
  @Method({ http: "GET /hello" })
  hello() {
    return "Hello";
  }
}

test("a 404 at a service's own port shows the form of a method's path, and one at the public port does not", async () => {
  await using service = createService({
    registry: "memory",
    web: defineWeb(),
    publicAddress: "127.0.0.1:0",
    log: SILENT,
  })
    .handle(Greeter);
  await service.start();
  const post = (address, path) =>
    fetch(`http://${address}${path}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: "{}",
    });
  const { code, detail } = await (await post(service.address, "/greeter/hello")).json();
  assert.equal(code, 404);
  const [, example] = /is \/SERVICE\.Handler\/Method, as in POST (\S+)$/.exec(detail);
  assert.equal(await (await post(service.address, example)).json(), "Hello");
  assert.equal(
    (await (await post(service.publicAddress, "/greeter/hello")).json()).detail,
    "nothing is served at POST /greeter/hello",
  );
});
