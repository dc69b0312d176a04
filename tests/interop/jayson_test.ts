// test: installs
// test: slow, on deno
/** jayson, a client of JSON-RPC, calls a service with its default options. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { fromNpm } from "../../tools/servers/install.ts";

@Service("calc")
class Calc {
  @Method()
  double({ n }) {
    return 2 * n;
  }
}

test("jayson makes calls, batches and notifications", async () => {
  const { Client } = createRequire(import.meta.url)(join(fromNpm("jayson@4.2.0"), "jayson/promise"));
  await using service = createService({ registry: "memory", broker: "memory", log: SILENT }).handle(Calc);
  await service.start();
  const client = Client.http(`http://${service.address}`);
  assert.equal((await client.request("Calc.Double", { n: 2 })).result, 4);
  assert.equal(await client.request("Calc.Double", { n: 2 }, null), undefined);
  const batch = ["Calc.Double", "Calc.Halve"].map((method) =>
    client.request(method, [{ n: 3 }], undefined, false)
  );
  assert.deepEqual((await client.request(batch)).map(({ result, error }) => result ?? error.code), [
    6,
    -32601,
  ]);
});
