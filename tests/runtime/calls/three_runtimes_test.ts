/** Services on Deno, Bun and Node work together, each in its own process, with the default registry, broker and store. */
// test: once
// test: own process
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { connect, SILENT } from "../../../mod.ts";
import { workflows } from "../../../os/mod.ts";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { RUNTIMES } from "../../../tools/runtimes.ts";
import { ownState } from "../../../tools/test/state.ts";
import { spawnOn } from "../../support/processes.ts";

describe("services on the three runtimes", () => {
  const timeout = realLimit(60_000);
  const stack = new AsyncDisposableStack();
  let services, mesh;

  before(async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-runtimes-"));
    stack.defer(() => rm(folder, { recursive: true, force: true }));
    Object.assign(process.env, ownState(folder));
    const registryAddress = join(folder, "registry");
    const options = { env: { MICRO_REGISTRY_ADDRESS: registryAddress } };
    services = RUNTIMES.map((runtime) => stack.use(spawnOn(runtime, "tests/fixtures/traveller.ts", options)));
    await Promise.all(
      services.map((service, index) => service.ready(new RegExp(`muon: ${RUNTIMES[index]}`))),
    );
    mesh = stack.use(await connect({ registryAddress, log: SILENT, policy: { timeout } }));
  });
  after(() => stack.disposeAsync());

  test("each service calls the other two", async () => {
    const route = ["bun", "node", "deno", "node", "bun", "deno"];
    assert.deepEqual(await mesh.client("deno").pass(route), ["deno", ...route]);
  });

  for (const runtime of RUNTIMES) {
    test(`a workflow on ${runtime} publishes an event, and gets a signal from the subscriber on each runtime`, async () => {
      const run = workflows(mesh, runtime).greet("greeting");
      await run.start(null);
      assert.deepEqual((await run.result({ timeout })).toSorted(), RUNTIMES.toSorted());
    });
  }

  test("each service stops without an error", async () => {
    assert.deepEqual(await Promise.all(services.map((service) => service.stop())), [0, 0, 0]);
  });
});
