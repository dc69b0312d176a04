/** Released clients read errors that have reasons, and the errors of released services are judged by their texts. */
// test: once
import assert from "node:assert/strict";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../mod.ts";
import { errorReason, givenReason } from "../../runtime/model/errors.ts";
import { RELEASES } from "./stored/release.ts";
import { release } from "../support/releases.ts";

/** Returns the errors that a client of one release gets from a service of another. */
async function errorsOf(transport, { server, client, folder }) {
  @server.Service("shop")
  class Shop {
    @server.Method()
    async needs(_, ctx) {
      ctx.setTrailer({ color: "red" });
      return await ctx.call("nobody", "Nobody.Here");
    }

    @server.Method()
    large() {
      return "x".repeat(30_000);
    }
  }
  const registryAddress = mkdtempSync(join(folder, "registry-"));
  const options = { registry: "file", registryAddress, broker: "memory", transport };
  await using service = server.createService({ ...options, address: "127.0.0.1:0", log: server.SILENT });
  await service.handle(Shop).start();
  await using mesh = await client.connect({ ...options, limits: { maxMessage: 20_000 }, log: client.SILENT });
  const errorOf = (endpoint) => mesh.call("shop", endpoint, {}, { retries: 0 }).catch((error) => error);
  return [await errorOf("Shop.Needs"), await errorOf("Shop.Large")];
}

/** Each call has another trace id, and releases before e686ddfc send none. */
const withoutTraceId = (header) => [...header].filter(([name]) => name !== "muon-trace-id");
const visible = (error) => [error.toJSON(), withoutTraceId(error.header), [...error.trailer]];

for (const { commit, folder, skip } of RELEASES.map(release)) {
  const load = () => import(pathToFileURL(join(folder, "mod.ts")).href);
  for (const transport of ["ws", "http", "mucp", "grpc"]) {
    test(`a client of ${commit} sees nothing of a reason over ${transport}`, { skip }, async () => {
      const client = await load();
      const fromOld = await errorsOf(transport, { server: client, client, folder });
      const fromNew = await errorsOf(transport, { server: current, client, folder });
      assert.deepEqual(fromNew.map(visible), fromOld.map(visible));
      assert.equal(fromNew[0].trailer.get("color"), "red");
    });

    test(
      `the errors of a service of ${commit} have today's reasons over ${transport}`,
      { skip },
      async () => {
        const fromOld = await errorsOf(transport, { server: await load(), client: current, folder });
        const fromNew = await errorsOf(transport, { server: current, client: current, folder });
        assert.deepEqual(fromOld.map(errorReason), fromNew.map(givenReason));
        assert.equal(errorReason(fromOld[0]), "dependency_unavailable");
      },
    );
  }
}
