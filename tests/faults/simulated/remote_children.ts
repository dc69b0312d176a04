/**
 * A world for workflows that span three services, each with a store of its own.
 *
 * @module
 */

import assert from "node:assert/strict";
import { connect, createService, type Interceptor, type Invocation, MuonError } from "../../../mod.ts";
import { KvMemory, MemoryKv } from "../../../os/store/drivers/memory.ts";
import type { KvOptions, KvStep } from "../../../os/store/kv.ts";
import { MAX_QUIET_OUTAGE } from "../../../os/workflow/remote/outage.ts";
import { type Clock, definePlugin, sleep, type System } from "../../../plugin.ts";
import type { SimulatedProcess, Simulation } from "../../../testing.ts";
import {
  checkFamily,
  driveFamily,
  type FamilyNote,
  familyServiceWith,
  planFamily,
  RECORDS,
  SERVICES,
  StoredFamilies,
} from "../../os/workflows/families.ts";
import { insisting } from "../../os/workflows/scenario.ts";
import { causeFaults, spread } from "./faults.ts";

const FAMILIES = 4;
/** How long the runs may take after the last fault, in ms. It is too short for the check that repairs a lost notice. */
const PATIENCE = 120_000;

/** How often a message between two services, or to a store, goes wrong. The world sets both to 0 when the faults end. */
type Mishaps = Record<"calls" | "commits", number>;

/**
 * Parents, children and grandchildren restart, fail and are canceled. Meanwhile nodes crash, hang and are cut off, messages
 * are lost or late, and a whole service is down. No child starts twice or is left behind, and each parent ends as it should.
 */
export async function remoteChildren(sim: Simulation): Promise<void> {
  const notes: FamilyNote[] = [];
  const note = (attempt: FamilyNote) => {
    notes.push(attempt);
    sim.note(`run ${attempt.label}: ${attempt.name}`);
  };
  const stored = new StoredFamilies();
  const mishaps: Mishaps = { calls: sim.pick([0, 0.1, 0.4]), commits: sim.pick([0, 0, 0.05]) };
  const retention = sim.pick([{}, { retention: 5_000 }]);
  const limit = sim.pick([{}, {}, { limit: { runs: 3 } }]);
  const lateCalls: Promise<unknown>[] = [];
  const caller = sim.spawn("caller", (system) => connect({ system, broker: "memory" }));
  const sendLater = (service: string, { endpoint, input, metadata }: Invocation) =>
    lateCalls.push(
      sim.sleep(sim.between(0, sim.pick([500, 10_000]))).then(async () =>
        await (await caller.result).call(service, endpoint, input, { metadata })
      ).catch(() => {}),
    );

  const services = SERVICES.map((service) => {
    const memory = observedMemory(sim, stored);
    const options = { service, note, lease: 1_000, ...service !== "shop" && { ...retention, ...limit } };
    return ["1", "2"].map((n) =>
      sim.spawn(`${service}${n}`, (system) => {
        const create = () => new DistantKv(system, { memory, mishaps });
        return createService({
          system,
          broker: "memory",
          settings: { kv: "distant:" },
          plugins: [definePlugin({ kind: "kv", name: "distant", create })],
          interceptors: [unreliableCalls(system, { mishaps, sendLater: (call) => sendLater(service, call) })],
        }).handle(familyServiceWith(system, options)).start();
      })
    );
  });
  await Promise.all(services.flat().map(({ result }) => result));
  const mesh = await caller.result;

  const plans = Array.from({ length: FAMILIES }, (_, n) => planFamily(sim, `${n}`, { generations: 3 }));
  const duration = sim.pick([1_500, 6_000]);
  // An outage that blocks parents is rare, because its virtual time is dear.
  const outage = sim.random.next() < 0.03 ? 1.2 * MAX_QUIET_OUTAGE : sim.pick([0, 0, 5_000, 40_000]);
  const downService = outage === 0 ? undefined : sim.pick(services);
  const faults = Promise.all(services.map(async (nodes) => {
    const isDown = nodes === downService;
    await causeFaults(sim, {
      victims: nodes,
      faults: ["crash", "block", "partition", "forget"],
      duration: isDown ? sim.between(0, duration) : duration,
    });
    if (isDown) await takeDown(sim, nodes, outage);
  })).then(() => Object.assign(mishaps, { calls: 0, commits: 0 }));
  const outlastingFaults = <T>(clock: Clock, call: () => Promise<T>) =>
    insisting(clock, call).catch(() => faults.then(() => insisting(clock, call)));
  await Promise.all([
    faults,
    spread(
      sim,
      { count: FAMILIES, duration: duration / 2 },
      (n) => driveFamily(mesh, sim, plans[n]!, outlastingFaults),
    ),
  ]);

  const deadline = sim.elapsed + PATIENCE + outage / 2;
  while (stored.unended().length > 0 && sim.elapsed < deadline) await sim.sleep(500);
  await Promise.all(lateCalls);
  for (const plan of plans) checkFamily(plan, stored, notes);
  assert.deepEqual(stored.unended(), []);
}

/** Crashes all nodes of a service, or cuts them off together, for `length` ms. */
async function takeDown(sim: Simulation, nodes: readonly SimulatedProcess[], length: number): Promise<void> {
  const heal = sim.pick([true, false]) ? sim.partition(...nodes.map(({ name }) => name)) : undefined;
  if (heal === undefined) nodes.forEach((node) => node.crash());
  await sim.sleep(length);
  if (heal === undefined) nodes.forEach((node) => node.restart());
  heal?.();
}

/** Returns the entries of a new store, whose writes of run records go to `stored`. */
function observedMemory(sim: Simulation, stored: StoredFamilies): KvMemory {
  const memory = new KvMemory(sim);
  memory.watch((changes) => {
    for (const change of changes) {
      if (change.type === "sync") continue;
      const { key, value } = change.type === "set" ? change.entry : { ...change, value: undefined };
      if (!key.startsWith(RECORDS)) continue;
      const label = stored.add({ key, value, time: sim.clock.wall() });
      const { state, reason = "", notices = [] } = stored.members.get(label)!.record;
      sim.note(`record ${label}: ${value ? `${state}, ${notices.length} notices ${reason}` : "deleted"}`);
    }
  });
  return memory;
}

/**
 * Loses requests and responses between parents and children, as a partition in one direction does. It also sends a copy of
 * some requests later, as a former owner of the parent does when it thaws.
 */
function unreliableCalls(
  { clock, random }: System,
  { mishaps, sendLater }: {
    readonly mishaps: Mishaps;
    readonly sendLater: (call: Invocation) => void;
  },
): Interceptor {
  const happens = () => random.next() < mishaps.calls / 2;
  const loseSometimes = async () => {
    if (!happens()) return;
    if (random.next() < 0.3) await sleep(clock, 6_000);
    throw new MuonError("unavailable", "The message is lost");
  };
  return (next) => async (call) => {
    if (!Object.hasOwn(Object(call.input), "parent")) return await next(call);
    if (happens()) sendLater(call);
    await loseSometimes();
    const response = await next(call);
    await loseSometimes();
    return response;
  };
}

/** A store whose operations take time, so that a node can crash or hang between a commit and its response. */
class DistantKv extends MemoryKv {
  readonly #system: System;
  readonly #mishaps: Mishaps;

  constructor(system: System, { memory, mishaps }: { readonly memory: KvMemory; readonly mishaps: Mishaps }) {
    super(system, memory);
    this.#system = system;
    this.#mishaps = mishaps;
  }

  override async get(key: string, options?: KvOptions) {
    const entry = await super.get(key, options);
    await this.#travel();
    return entry;
  }

  override async commit(steps: readonly KvStep[], options?: KvOptions) {
    await this.#travel();
    const revision = await super.commit(steps, options);
    await this.#travel();
    if (this.#system.random.next() >= this.#mishaps.commits) return revision;
    throw new MuonError("unavailable", "The response of the store is lost");
  }

  #travel(): Promise<void> {
    return sleep(this.#system.clock, 5 * this.#system.random.next());
  }
}
