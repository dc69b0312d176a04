/** Calls with long tokens between the current code and the last release, in both directions. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as z from "zod";
import * as current from "../../mod.ts";
import { lastRelease } from "../support/releases.ts";

/** Enough users and calls to fill a table, and to restart it. */
const USERS = 600;
const CALLS = 12_000;

async function callAsManyUsers({ node, caller }: Record<"node" | "caller", typeof current>): Promise<void> {
  const { Method, Service } = node;
  @Service("mirror")
  class Mirror {
    @Method({ output: z.string() })
    token(_: void, ctx: current.Context) {
      return ctx.metadata.get("authorization");
    }
  }
  const options = { registry: "memory", broker: "memory", transport: "ws", log: current.SILENT } as const;
  await using service = node.createService({ ...options, address: "127.0.0.1:0" }).handle(Mirror);
  await service.start();
  await using mesh = await caller.connect(options);
  let next = 0;
  await Promise.all(Array.from({ length: 16 }, async () => {
    while (next < CALLS) {
      const authorization = `Bearer ${next++ % USERS}`.padEnd(1_000, "x");
      const how = { address: service.address, metadata: { authorization }, retries: 0 };
      assert.equal(await mesh.call("mirror", "Mirror.Token", undefined, how), authorization);
    }
  }));
}

test("current processes pass each user's token", () => callAsManyUsers({ node: current, caller: current }));

const { commit, folder, skip } = lastRelease();

const load = () => import(pathToFileURL(join(folder, "mod.ts")).href);
test(`a node of ${commit} gets each user's token`, { skip }, async () => {
  await callAsManyUsers({ node: await load(), caller: current });
});

test(`a caller of ${commit} passes each user's token`, { skip }, async () => {
  await callAsManyUsers({ node: current, caller: await load() });
});
