/**
 * A ring of members without records in a simulation, each on its own machine.
 *
 * @module
 */

import { isLive } from "../../../runtime/registry/gossip/swim/members.ts";
import { Swim } from "../../../runtime/registry/gossip/swim/swim.ts";
import { DEFAULT_SWIM_TUNING, type Tuning } from "../../../runtime/registry/gossip/swim/tuning.ts";
import { Envelope } from "../../../runtime/registry/gossip/wire/envelope.ts";
import { GossipPort } from "../../../runtime/registry/gossip/wire/port.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { simulate, type SimulatedProcess, type Simulation } from "../../../testing.ts";

/** A simulated ring. */
export interface Ring {
  readonly sim: Simulation;
  readonly processes: readonly SimulatedProcess[];
  readonly members: readonly Swim[];
  /** The name of a member, for each time that another one has seen it die. */
  readonly deaths: readonly string[];
}

/** Options of {@link measureRing}. */
export interface RingOptions {
  readonly size: number;
  /** @default {1} */
  readonly seeds?: number;
  readonly tuning?: Partial<Tuning>;
  /** Whether the members know each other from the start. @default {true} */
  readonly joined?: boolean;
}

/** Runs an experiment with a new ring for each seed. Returns the results, sorted. */
export async function measureRing(
  options: RingOptions,
  experiment: (ring: Ring) => Promise<number>,
): Promise<number[]> {
  const results: number[] = [];
  await simulate(async (sim) => results.push(await experiment(await startRing(sim, options))), {
    seeds: options.seeds ?? 1,
    verify: false,
  });
  return results.sort((a, b) => a - b);
}

async function startRing(sim: Simulation, { size, tuning, joined = true }: RingOptions): Promise<Ring> {
  const deaths: string[] = [];
  // As long as real names, which decides how many messages fit into a datagram.
  const names = Array.from({ length: size }, (_, index) => `member-${String(index).padStart(19, "0")}`);
  const processes = names.map((name) =>
    sim.spawn(name, async ({ platform, clock, random, entropy }) => {
      const peers = await platform.peers!();
      const envelope = new Envelope({ keys: [], label: "", cipher: peers.cipher, entropy });
      const network = new GossipPort({ peers, envelope, clock, log: SILENT });
      const address = { ip: sim.addressOf(name), port: 7946 };
      await network.open(address);
      return network.handler = new Swim({
        self: { ...address, name, meta: new Uint8Array(7) },
        clock,
        random,
        network,
        tuning: { ...DEFAULT_SWIM_TUNING, ...tuning },
        takesUserMessages: () => false,
        changed: (change, { name }) => void (change === "dead" && deaths.push(name)),
      });
    }, { machine: name })
  );
  const members = await Promise.all(processes.map(({ result }) => result));
  const states = members.map(({ self }) => ({ info: self, state: "alive" as const }));
  if (joined) { for (const member of members) member.merge(states, { quiet: true }); }
  return { sim, processes, members, deaths };
}

/** Returns the virtual time until a condition holds, in ms; `Infinity` if that takes longer than `limit`. */
export async function timeUntil(sim: Simulation, holds: () => boolean, limit = 60_000): Promise<number> {
  for (let waited = 0; waited <= limit; waited += 50) {
    if (holds()) return waited;
    await sim.sleep(50);
  }
  return Infinity;
}

/** Ends one member, and returns the time until all others know. A lost machine refuses no connection. */
export async function timeToNotice(
  { sim, processes, members }: Ring,
  fault: "kill" | "lose",
): Promise<number> {
  await sim.sleep(sim.between(1_000, 2_000));
  const victim = processes[0]!;
  if (fault === "lose") sim.partition(victim.name);
  victim.crash();
  return await timeUntil(
    sim,
    () => members.slice(1).every(({ members }) => !isLive(members.get(victim.name)!)),
  );
}

/** Lets all members join through the first one at once, and returns the time until all know all. */
export function timeToJoin({ sim, members }: Ring, limit?: number): Promise<number> {
  for (const member of members.slice(1)) {
    sim.clock.after(sim.between(0, 100), () => void member.join(members[0]!.self));
  }
  return timeUntil(sim, () => members.every(({ size }) => size === members.length), limit);
}

/** Blocks members for 2.5 to 7.5 s, again and again, with 2 % loss. Returns how often a healthy one was seen to die. */
export async function healthyDeaths(
  { sim, processes, deaths }: Ring,
  { blocked, duration }: { readonly blocked: number; readonly duration: number },
): Promise<number> {
  sim.setNetwork({ loss: 0.02 });
  const victims = processes.slice(0, blocked);
  await Promise.all(victims.map(async (victim) => {
    while (sim.elapsed < duration) {
      const ms = sim.between(2_500, 7_500);
      victim.block(ms);
      await sim.sleep(ms + sim.between(10, 3_000));
    }
  }));
  return deaths.filter((dead) => !victims.some(({ name }) => name === dead)).length;
}
