/** The details of errors between the current code and the last release, in both directions and over each protocol. */
// test: once
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { ROOT } from "../../tools/runtimes.ts";
import { lastRelease } from "../support/releases.ts";

const details = [
  { type: "acme.shop.v1.Offer", value: { $typeName: "acme.shop.v1.Offer", euros: 2 } },
  { type: "acme.shop.v1.Offer", value: Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0, 64) },
  { type: "google.rpc.RetryInfo", value: { retryDelay: "1.500s" } },
  { type: "why", value: 1 },
];

async function load(folder) {
  const paths = ["mod.ts", "interop/protobuf/mod.ts"].map((path) => pathToFileURL(join(folder, path)).href);
  const [muon, { proto }] = await Promise.all(paths.map((path) => import(path)));
  const { CartService } = await import("../fixtures/proto/shop_pb.ts");
  return { ...muon, cart: proto(CartService), options: { registry: "memory", log: muon.SILENT } };
}

const { commit, folder, skip } = lastRelease();

for (const [side, folders] of Object.entries({ client: [ROOT, folder], server: [folder, ROOT] })) {
  test(
    `the details of an error arrive as they were thrown, with a ${side} of ${commit}`,
    { skip },
    async () => {
      const [server, client] = await Promise.all(folders.map(load));
      const getItem = () => Promise.reject(new server.MuonError("not_found", "no such item", { details }));
      await using service = server.createService(server.options).handle(server.cart, { getItem });
      await service.start();
      await using mesh = await client.connect(client.options);
      for (const scheme of ["ws", "http", "grpc", "grpc-web"]) {
        const cart = mesh.client(client.cart, {
          address: `${scheme}://${service.address}`,
          timeout: 60_000,
        });
        const error = await cart.getItem({}).catch((error) => error);
        const plain = ({ type, value }) => ({
          type,
          value: ArrayBuffer.isView(value) ? Uint8Array.from(value) : value,
        });
        assert.deepEqual(error.details.map(plain), details, scheme);
      }
    },
  );
}
