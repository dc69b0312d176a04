/**
 * Publishes events between real processes while publishers, subscribers and the server are killed and frozen. A seed
 * chooses the faults: `MUON_SEED` sets it.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { seeded } from "../../runtime/system/random.ts";
import { without } from "../../tools/programs.ts";
import { RUNTIMES } from "../../tools/runtimes.ts";
import { startServer } from "../../tools/servers/server.ts";
import { type Spawned, spawnOn } from "../processes.ts";

/** Lanes of each of the two publishers. */
const LANES = 50;
/** How long a process that stands still keeps its events in a run with faults, in ms. A freeze lasts longer. */
const LEASE = 1_000;
/** How long nothing may happen, in ms. */
const PATIENCE = 90_000;

const BROKERS = [
  { broker: "sqlite", server: undefined, ordered: true },
  { broker: "redis", server: "redis", ordered: true },
  { broker: "jetstream", server: "nats", ordered: false },
] as const;

/** The size of a run. */
export interface Chaos {
  /** Number of events, a multiple of 100. */
  readonly events: number;
  /** How often each kind of fault happens. With 0, no event may be handled twice. */
  readonly rounds: number;
  /** Pause of a lane after each event, in ms, so that the faults fall into the run. */
  readonly pause: number;
}

/** Defines a test for each durable broker. */
export function testChaos(chaos: Chaos): void {
  const seed = Number(process.env.MUON_SEED ?? 1);
  const how = chaos.rounds === 0
    ? "once without faults"
    : `while processes are killed and frozen, seed ${seed}`;
  for (const kind of BROKERS) {
    const skip = kind.server !== undefined && without(kind.server);
    test(`${kind.broker}: ${chaos.events} events are handled ${how}`, { skip }, () => run(kind, chaos, seed));
  }
}

async function run(
  kind: typeof BROKERS[number],
  { events, rounds, pause }: Chaos,
  seed: number,
): Promise<void> {
  const random = seeded(seed);
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    mkdtempSync(join(tmpdir(), "muon-chaos-")),
    (path) => rmSync(path, { recursive: true }),
  );
  const server = kind.server && stack.use(await startServer(kind.server));
  const [acknowledged, handled] = [join(folder, "acknowledged"), join(folder, "handled")];
  for (const file of [acknowledged, handled]) writeFileSync(file, "");
  const linesOf = (file: string): string[] => readFileSync(file, "utf8").split("\n").slice(0, -1);
  const env = {
    MICRO_REGISTRY: "memory",
    MICRO_BROKER: kind.broker,
    MICRO_BROKER_ADDRESS: server?.address ?? join(folder, "events.db"),
    ...(rounds > 0 && { MICRO_BROKER_LEASE: `${LEASE}ms`, FAILING: "1" }),
  };

  // Two members and two publishers, on all runtimes.
  const programs: Spawned[] = [];
  const start = (i: number): Spawned => {
    const [script, ...args] = i < 2
      ? ["member", handled]
      : ["publisher", acknowledged, (i - 2) * LANES, LANES, events / 2 / LANES, pause].map(String);
    const program = spawnOn(RUNTIMES[i % RUNTIMES.length]!, `tests/fixtures/chaos/${script}.ts`, {
      args,
      env,
    });
    stack.defer(async () => void await program.stop("SIGKILL"));
    return programs[i] = program;
  };
  const reach = async (goal: number, count: () => number): Promise<void> => {
    for (let last = -1, since = 0, now; (now = count()) < goal; await sleep(200)) {
      if (now > last) [last, since] = [now, Date.now()];
      if (Date.now() - since < PATIENCE) continue;
      assert.fail(
        `stuck at ${now} of ${goal}\n${programs.map(({ stderr }) => stderr.slice(-2_000)).join("\n")}`,
      );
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
  if (server !== undefined) {
    faults.push(() => server.kill().then(() => server.restart()));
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
