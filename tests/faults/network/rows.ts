/**
 * The faults of a network that muon is measured under, each with its goal. `rows_long_test.ts` asserts the goals, and
 * `bench/network/` makes the manual's table.
 *
 * @module
 */

import { setTimeout as sleep } from "node:timers/promises";
import type { ProgramName } from "../../../tools/programs.ts";
import type { Call } from "./caller.ts";
import type { Deployment, Layout } from "./deployment.ts";
import type { Figures, Goal } from "./figures.ts";
import type { Host } from "./lan.ts";

/** A fault, and how it is measured. */
export interface Row extends Layout {
  readonly name: string;
  /** The fault in words, for the manual. */
  readonly fault: string;
  readonly goal: Goal;
  /** The speed that the benchmark expects, in MB/s. Such a row runs with no other beside it. */
  readonly leastSpeed?: number;
  /** Whether some ms without CPU would fail a call. No other row starts while such a row runs. @default {false} */
  readonly needsCpu?: boolean;
  /** Brings about the fault in a running system. */
  run(system: Deployment): Promise<Figures>;
}

/** How long the load runs before a fault, and after the node is back, in ms. */
const CALM = 3_000;
/** How long a row waits for a node to get calls again, or for a stream to end, in ms. */
const PATIENCE = 60_000;

/** All rows, in the order of the manual. */
export const ROWS: readonly Row[] = [
  {
    name: "loss",
    fault: "1 % of the packets are lost for 60 s, at 20 ms",
    nodes: 3,
    link: { rtt: 20, loss: 0.01 },
    goal: { failed: 0 },
    async run({ caller }) {
      const faultAt = Date.now();
      await caller.start({ count: 1_800 });
      return failures(await caller.calls(), faultAt);
    },
  },
  {
    name: "rolling",
    fault: "the nodes are restarted one after the other, at 80 ms",
    nodes: 3,
    link: { rtt: 80 },
    delay: 50,
    goal: { failed: 0 },
    async run(system) {
      const faultAt = await startLoad(system);
      for (const { host, process } of system.nodes) {
        await process.stop();
        await system.serve(host);
        await sleep(4_000);
      }
      return failures(await system.caller.stop(), faultAt);
    },
  },
  {
    name: "vanish",
    fault: "a host is silent for 35 s",
    nodes: 3,
    link: { rtt: 1 },
    goal: { failed: 15, failedIdempotent: 0 },
    async run(system) {
      const { host } = system.nodes[2]!;
      const faultAt = await startLoad(system);
      await system.lan.isolate(host);
      await sleep(35_000);
      await system.lan.repair();
      return await recovery(system, { host, faultAt, repairAt: Date.now() });
    },
  },
  {
    name: "one_way",
    fault: "nothing gets from one node to the caller for 50 s",
    nodes: 3,
    link: { rtt: 1 },
    goal: { failed: 15, back: 10 },
    async run(system) {
      const { host } = system.nodes[2]!;
      const faultAt = await startLoad(system);
      await system.lan.cut([host], [system.callerHost]);
      await sleep(50_000);
      await system.lan.repair();
      return await recovery(system, { host, faultAt, repairAt: Date.now() });
    },
  },
  {
    name: "nat_forgets",
    fault: "a NAT forgets the connection to the only node, at 20 ms",
    nodes: 1,
    link: { rtt: 20 },
    goal: { failed: 30, failedIdempotent: 0 },
    async run(system) {
      const faultAt = await startLoad(system);
      await system.lan.forgetConnections();
      await sleep(25_000);
      return failures(await system.caller.stop(), faultAt);
    },
  },
  {
    name: "long_cut",
    fault: "the only node is cut off for 57 s; DNS, 10 calls a second",
    nodes: 1,
    link: { rtt: 1 },
    registry: "dns",
    goal: { back: 6 },
    async run(system) {
      const { host } = system.nodes[0]!;
      await startLoad(system, 10);
      await system.lan.isolate(host);
      await sleep(57_000);
      await system.lan.repair();
      return { back: await timeUntilBack(system, host, Date.now()) };
    },
  },
  {
    name: "hung_host",
    fault: "the only node hangs for 25 s, then a new host gets its address; DNS, 10 calls a second",
    nodes: 1,
    link: { rtt: 1 },
    registry: "dns",
    goal: { back: 15 },
    async run(system) {
      const hung = system.nodes[0]!;
      await startLoad(system, 10);
      hung.process.signal("SIGSTOP");
      await sleep(25_000);
      const { host, upAt } = await system.serve(await system.lan.add(hung.host.number, this.link));
      return { back: await timeUntilBack(system, host, upAt) };
    },
  },
  {
    name: "restart",
    fault: "the only node is killed, and starts again after 60 s; 20 ms, 20 calls a second",
    nodes: 1,
    link: { rtt: 20 },
    goal: { back: 2 },
    async run(system) {
      const { host, process } = system.nodes[0]!;
      await startLoad(system, 20);
      await process.stop("SIGKILL");
      await sleep(60_000);
      const { upAt } = await system.serve(host);
      return { back: await timeUntilBack(system, host, upAt) };
    },
  },
  {
    name: "registry_cut",
    fault: "all nodes lose etcd for 80 s; 20 calls a second",
    nodes: 3,
    link: { rtt: 1 },
    registry: "etcd",
    goal: { failed: 0 },
    async run(system) {
      const { lan, registryHost } = system;
      const hosts = system.nodes.map(({ host }) => host);
      const faultAt = await startLoad(system, 20);
      await lan.cut(hosts, [registryHost]);
      await lan.cut([registryHost], hosts);
      await sleep(80_000);
      await lan.repair();
      await sleep(30_000);
      return failures(await system.caller.stop(), faultAt);
    },
  },
  {
    name: "short_timeout",
    fault: "a new caller makes 4 calls a second with a timeout of 150 ms, to one node at 80 ms",
    nodes: 1,
    link: { rtt: 80 },
    cold: true,
    needsCpu: true,
    goal: { failed: 3 },
    async run({ caller }) {
      const faultAt = Date.now();
      await caller.start({ count: 60, rate: 4, timeout: 150 });
      return failures(await caller.calls(), faultAt);
    },
  },
  {
    name: "stream_cut",
    fault: "a quiet stream is cut 4 s after its connection has opened; keepalive of 10 s and 5 s",
    nodes: 1,
    link: { rtt: 20 },
    cold: true,
    settings: { MUON_KEEPALIVE_TIME: "10s", MUON_KEEPALIVE_TIMEOUT: "5s" },
    goal: { known: 11 },
    async run({ caller, callerHost, lan, nodes }) {
      const reading = caller.read({ count: 2, bytes: 1, pause: 300_000 });
      await Promise.race([caller.firstItem(), reading]);
      await sleep(4_000);
      const faultAt = Date.now();
      await lan.isolate(callerHost);
      const [reader, [, handlerEnded]] = await Promise.all([
        reading,
        nodes[0]!.process.ready(/the stream ended at (\d+)\./),
      ]);
      if (reader.ended < faultAt) throw new Error(`The stream ended before the cut: ${reader.error}`);
      return { known: seconds(Math.max(reader.ended, Number(handlerEnded)) - faultAt) };
    },
  },
  {
    name: "large_beside_small",
    fault: "four responses of 4 MB share a link of 2.5 MB/s and 20 ms with 200 small calls",
    nodes: 1,
    link: { rtt: 20, rate: 2_500_000 },
    goal: { failed: 0 },
    async run({ caller }) {
      await caller.start({ count: 200, rate: 20 });
      await sleep(1_000);
      const faultAt = Date.now();
      const [error] = await caller.download([4e6, 4e6, 4e6, 4e6]);
      if (error !== undefined) throw new Error(`A large call failed: ${error}`);
      return failures(await caller.calls(), faultAt);
    },
  },
  {
    name: "throughput",
    fault: "a stream of 160 items of 64 KiB, at 80 ms",
    nodes: 1,
    link: { rtt: 80 },
    goal: {},
    leastSpeed: 3.2,
    async run({ caller }) {
      const [count, size] = [160, 65_536];
      const { began, ended, bytes, error } = await caller.read({ count, bytes: size });
      if (bytes !== count * size || error !== undefined) throw new Error(`${bytes} bytes arrived: ${error}`);
      return { speed: Number((bytes / (ended - began) / 1_000).toFixed(1)) };
    },
  },
];

/** Returns the servers that muon needs for a row. */
export function programsOf({ registry = "gossip" }: Row): ProgramName[] {
  return registry === "gossip" ? [] : [registry];
}

/** Starts the load, and lets it run without a fault for a while. Returns the time after that. */
async function startLoad({ caller }: Deployment, rate?: number): Promise<number> {
  await caller.start({ rate });
  await sleep(CALM);
  return Date.now();
}

async function timeUntilBack({ caller }: Deployment, host: Host, since: number): Promise<number | null> {
  const ms = await caller.answerOf(host.number, { since, limit: PATIENCE });
  return ms === null ? null : seconds(ms);
}

/** Waits until a node is back, and ends the load. */
async function recovery(
  system: Deployment,
  { host, faultAt, repairAt }: { host: Host; faultAt: number; repairAt: number },
): Promise<Figures> {
  const back = await timeUntilBack(system, host, repairAt);
  await sleep(CALM);
  return { ...failures(await system.caller.stop(), faultAt), back };
}

function failures(calls: readonly Call[], faultAt: number): Figures {
  const failed = calls.filter(({ error }) => error !== undefined);
  const counts = {
    calls: calls.length,
    failed: failed.length,
    failedIdempotent: failed.filter(({ idempotent }) => idempotent).length,
  };
  if (failed.length === 0) return counts;
  const kinds = new Map(failed.map(({ error }) => [error!.replace(/\d+/g, ""), error!]));
  return {
    ...counts,
    lastFailure: seconds(Math.max(...failed.map(({ began }) => began)) - faultAt),
    errors: [...kinds.values()],
  };
}

function seconds(ms: number): number {
  return Math.round(ms / 100) / 10;
}
