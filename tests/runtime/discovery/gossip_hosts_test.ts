// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import { allServices } from "../../../toolkit/cli/services.ts";
import { without } from "../../../tools/programs.ts";
import { OTHER_KEY, startMember } from "../../support/gossip.ts";
import { callAndPullCable } from "../../support/suites/two_hosts.ts";

test("two hosts make a call as the guide says, and find each other again after a pulled cable", {
  skip: without("namespaces"),
}, () => callAndPullCable());

test("muon list fails with a wrong key, instead of listing nothing", async () => {
  await using seed = await startMember();
  await using stranger = await startMember({ seeds: [seed.address], keys: [OTHER_KEY] });
  await assert.rejects(allServices(stranger), /Cannot join the gossip ring/);
});
