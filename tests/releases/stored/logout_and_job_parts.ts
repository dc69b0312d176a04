/**
 * The logout of an account from everywhere, and the time at which a job was first scheduled.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Mesh, MeshOptions } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { failingBroker } from "./outbox_parts.ts";
import { LONG, type Part } from "./part.ts";
import { DAY, type Release } from "./release.ts";
import { connectAsTool } from "./store_parts.ts";

/** A logout with a token that it has ended, one that it has spared, and one that was issued after it. */
export const LOGOUT: Part = {
  since: "c3e17bbc",
  async write(muon, options) {
    await using mesh = await connectAsTool(muon, options);
    const issue = (): Promise<string> => mesh.use(muon.auth).issue({ id: "grace" }, { ttl: LONG });
    const [loggedOut, spared] = [await issue(), await issue()];
    await mesh.use(muon.sessions).endAll("grace", { except: spared });
    return { loggedOut, spared, afterLogout: await issue() };
  },
  async check(muon, options, { loggedOut = "", spared = "", afterLogout = "" }) {
    await using mesh = await connectAsTool(muon, options);
    const auth = mesh.use(muon.auth);
    await assert.rejects(auth.verify(loggedOut), { status: "unauthenticated" });
    for (const token of [spared, afterLogout]) assert.equal((await auth.verify(token)).id, "grace");
  },
};

/** A daily job that has never run. */
export const FIRST_TIME_OF_JOB: Part = {
  since: "c3e17bbc",
  async write(muon, options) {
    await using service = await startReports(muon, options, () => {});
    const store = service.use(muon.stores).of("muon.jobs");
    await until(async () => {
      const entries = await store.use((kv) => Array.fromAsync(kv.list("muon.jobs/!since/reports/")));
      return entries.some(({ value }) => "next" in JSON.parse(new TextDecoder().decode(value)));
    }, { what: "the first time of the job" });
    return {};
  },
  async check(muon, options) {
    let hasRun = false;
    await using _service = await startReports(muon, options, () => hasRun = true);
    // A job that is new would wait for its next time.
    await until(() => hasRun, { what: "the run that the job has missed" });
  },
};

async function startReports(
  muon: Release,
  options: MeshOptions,
  onRun: () => void,
): Promise<Mesh & AsyncDisposable> {
  const { Service, Every } = muon;
  @Service("reports")
  class Reports {
    @Every(DAY)
    send(): void {
      onRun();
    }
  }
  // This node must not publish the events which other parts have left in the store's outbox.
  const service = muon.createService({ ...options, broker: failingBroker(muon, options) }).handle(Reports);
  await service.start();
  return service;
}
