/**
 * Publishes events between real processes while publishers, subscribers and the server are killed and frozen. A seed
 * chooses the faults: `MUON_SEED` sets it.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { seeded } from "../../../runtime/base/system/random.ts";
import { realLimit, until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { ROOT, RUNTIMES } from "../../../tools/runtimes.ts";
import { type ClusterName, CLUSTERS, startCluster } from "../../../tools/servers/clusters.ts";
import { startServer } from "../../../tools/servers/server.ts";
import type { ServerName } from "../../../tools/servers/servers.ts";
import { type Spawned, spawnOn } from "../processes.ts";

const FIXTURES = "tests/fixtures/chaos";
/** Lanes of each of the two publishers. */
const LANES = 50;
/** How long a process that stands still keeps its events in a run with faults, in ms. A freeze lasts longer. */
const LEASE = 1_000;
/** How long nothing may happen, in ms. */
const PATIENCE = 90_000;
/** The error of a program that has started while its server was down. */
const NO_SERVER = /failed to start: (Cannot connect|\[unavailable\])/;

/** A broker under test. */
export interface Setup {
  /** As in `--broker`. */
  readonly broker: string;
  /** Its server. @default {it has a file} */
  readonly server?: ServerName;
  /** Its servers, of which one at a time fails. @default {one} */
  readonly cluster?: ClusterName;
  /** Options after the address of the cluster. @default {none} */
  readonly query?: string;
  /** Whether it promises the order of a key. */
  readonly ordered: boolean;
}

/** The durable brokers. */
export const DURABLE: readonly Setup[] = [
  { broker: "sqlite", ordered: true },
  { broker: "redis", server: "redis", ordered: true },
  { broker: "jetstream", server: "nats", ordered: false },
];

/** The size of a run. */
export interface Chaos {
  /** Number of events, a multiple of 100. */
  readonly events: number;
  /** How often each kind of fault happens. With 0, no event may be handled twice. */
  readonly rounds: number;
  /** Pause of a lane after each event, in ms, so that the faults fall into the run. */
  readonly pause: number;
  /** A released commit, with which one member and one publisher run. @default {all run the present code} */
  readonly old?: { readonly commit: string; readonly folder: string; readonly skip: string | false };
}

/** Defines a test for each broker. */
export function testChaos(chaos: Chaos, setups: readonly Setup[] = DURABLE): void {
  const { events, rounds, old } = chaos;
  const seed = Number(process.env.MUON_SEED ?? 1);
  const how = rounds === 0 ? "once without faults" : `while processes are killed and frozen, seed ${seed}`;
  for (const setup of setups) {
    const { broker, server, cluster } = setup;
    const skip = old?.skip || without(...cluster ? CLUSTERS[cluster].needs : server ? [server] : []);
    const name = `${broker}${cluster ? ` on ${cluster}` : ""}${old ? `, beside ${old.commit}` : ""}`;
    test(
      `${name}: ${events} events are handled ${how}`,
      { skip, timeout: realLimit(600_000) },
      () => run(setup, chaos, seed),
    );
  }
}

async function run(kind: Setup, { events, rounds, pause, old }: Chaos, seed: number): Promise<void> {
  const random = seeded(seed);
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    mkdtempSync(join(tmpdir(), "muon-chaos-")),
    (path) => rmSync(path, { recursive: true }),
  );
  const cluster = kind.cluster && stack.use(await startCluster(kind.cluster));
  const servers = cluster?.members ?? (kind.server ? [stack.use(await startServer(kind.server))] : []);
  if (old !== undefined) cpSync(join(ROOT, FIXTURES), join(old.folder, FIXTURES), { recursive: true });
  const [acknowledged, handled] = [join(folder, "acknowledged"), join(folder, "handled")];
  for (const file of [acknowledged, handled]) writeFileSync(file, "");
  const linesOf = (file: string): string[] => readFileSync(file, "utf8").split("\n").slice(0, -1);
  const env = {
    MICRO_REGISTRY: "memory",
    MICRO_BROKER: kind.broker,
    MICRO_BROKER_ADDRESS: (cluster && cluster.url + (kind.query ?? "")) ?? servers[0]?.url ??
      join(folder, "events.db"),
    ...(rounds > 0 && { MICRO_BROKER_LEASE: `${LEASE}ms`, FAILING: "1" }),
  };

  // Two members and two publishers, on all runtimes.
  const programs: Spawned[] = [];
  const start = (i: number): Spawned => {
    const [script, ...args] = i < 2
      ? ["member", handled]
      : ["publisher", acknowledged, (i - 2) * LANES, LANES, events / 2 / LANES, pause].map(String);
    const cwd = i % 2 === 0 ? ROOT : old?.folder ?? ROOT;
    const program = spawnOn(RUNTIMES[i % RUNTIMES.length]!, join(cwd, FIXTURES, `${script}.ts`), {
      args,
      env,
      cwd,
    });
    stack.defer(async () => void await program.stop("SIGKILL"));
    // As a supervisor would: a server that is killed may take longer to start than a new process waits for it.
    void program.exited.then(() => {
      if (programs[i] === program && !stack.disposed && NO_SERVER.test(program.stderr)) start(i);
    });
    return programs[i] = program;
  };
  const reach = async (goal: number, count: () => number): Promise<void> => {
    const state = () => programs.map(({ stderr }) => stderr.slice(-2_000)).join("\n");
    for (let reached = count(); reached < goal; reached = count()) {
      await sleep(200);
      await until(() => count() > reached, {
        what: `more than ${reached} of ${goal}`,
        state,
        limit: PATIENCE,
      });
    }
  };
  const freeze = async (signal: (name: NodeJS.Signals) => unknown): Promise<void> => {
    signal("SIGSTOP");
    await sleep(LEASE * (1.2 + random.next()));
    signal("SIGCONT");
  };
  const faults = [0, 2].flatMap((first): (() => Promise<unknown>)[] => {
    const pick = (): number => first + Math.floor(2 * random.next());
    return [
      (i = pick()) => programs[i]!.stop("SIGKILL").then(() => start(i)),
      (i = pick()) => freeze((name) => programs[i]!.signal(name)),
    ];
  });
  // Each server in turn, so that the leader is among them.
  for (const server of servers) {
    faults.push(async () => {
      await server.kill();
      if (cluster) await sleep(5_000 * random.next());
      await server.restart();
      await cluster?.healthy();
    });
    faults.push(() => freeze((name) => process.kill(server.pid!, name)));
  }

  await Promise.all([0, 1].map((i) => start(i).ready(/ready/)));
  start(2);
  start(3);
  const plan = Array.from({ length: rounds }, () => faults).flat().map((fault) => ({
    fault,
    at: random.next(),
  }));
  for (const { fault, at } of plan.toSorted((a, b) => a.at - b.at)) {
    await reach(1 + 0.7 * at * events, () => linesOf(acknowledged).length);
    await fault();
  }
  await reach(events, () => linesOf(acknowledged).length);
  await reach(events, () => new Set(linesOf(handled)).size);

  // An event that was not acknowledged to the broker would come again now.
  if (rounds === 0) await sleep(6_000);
  const lines = linesOf(handled);
  const firsts = new Set(lines);
  assert.deepEqual(linesOf(acknowledged).filter((line) => !firsts.has(line)), []);
  if (rounds === 0) assert.equal(lines.length, events, "events were handled twice");
  if (!kind.ordered) return;
  const next = new Map<number, number>();
  for (const [lane, n] of firsts.values().map((line) => line.split(" ").map(Number) as [number, number])) {
    if (lane % 2 === 0) assert.equal(n, next.get(lane) ?? 0, `the order of key ${lane}`);
    next.set(lane, n + 1);
  }
}
