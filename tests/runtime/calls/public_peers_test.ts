/** A service's own port on a wildcard address, as a caller with a public address sees it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, Service } from "../../../mod.ts";
import { VirtualCluster } from "../../support/worlds/virtual_cluster.ts";

@Service("shop")
class Shop {
  @Method()
  customers() {
    return "ada";
  }
}

/** Makes each caller of the cluster's network arrive from a public address. */
function fromInternet({ platform }) {
  const serve = platform.serve.bind(platform);
  platform.serve = async (options) => {
    const host = await serve(options);
    const mount = host.mount.bind(host);
    const stranger = { address: "8.8.4.4:4000" };
    host.mount = (protocol) => {
      const entries = ["fetch", "answer", "socket"].filter((entry) => protocol[entry] !== undefined)
        .map((entry) => [entry, (request) => protocol[entry](request, stranger)]);
      const { name, subprotocol } = protocol;
      return mount({
        name,
        subprotocol,
        matches: (head) => protocol.matches(head),
        ...Object.fromEntries(entries),
      });
    };
    return host;
  };
}

for (const allowPublicPeers of [undefined, true]) {
  test(`with allowPublicPeers: ${allowPublicPeers}`, async () => {
    await using cluster = new VirtualCluster();
    const options = cluster.options();
    fromInternet(options.system);
    const listening = {
      address: "0.0.0.0:8080",
      insecure: true,
      ...allowPublicPeers && { allowPublicPeers },
    };
    const { address } = await cluster.start((service) => service.handle(Shop), { ...options, ...listening });
    const statusOf = async (path, init) =>
      (await cluster.network.fetch(`http://${address}${path}`, init)).status;
    const call = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
    const expected = allowPublicPeers ? 200 : 403;
    assert.deepEqual([await statusOf("/shop.Shop/Customers", call), await statusOf("/metrics")], [
      expected,
      expected,
    ]);
    assert.deepEqual([await statusOf("/healthz"), await statusOf("/readyz")], [200, 200]);
    const result = (await cluster.connect()).call("shop", "Shop.Customers", undefined, {
      retries: 0,
    });
    if (allowPublicPeers) assert.equal(await result, "ada");
    else await assert.rejects(result, /only its private network/);
  });
}
