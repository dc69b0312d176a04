/** Whatever stalls, fails or crashes, the calls that set and cancel one timer leave the timer of one of the last calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { Broker } from "../../../runtime/broker/broker.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { type CreateStorage, DAY, down, start } from "./world.ts";

const TIMER = { id: "visit", delay: 20 * DAY };
const KINDS = ["publish", "publish", "write", "write", "cancelEvent", "cancelWithWrite"] as const;

/** A call, with the moments of its start and end. A cancellation has no word. */
interface Call {
  readonly kind: typeof KINDS[number];
  readonly word: string | undefined;
  readonly start: number;
  end: number;
  isConfirmed: boolean;
}

/** Returns the calls after whose end no confirmed call has begun. */
function lastOf(calls: readonly Call[]): readonly Call[] {
  return calls.filter(({ end }) => !calls.some(({ start, isConfirmed }) => isConfirmed && start > end));
}

async function runSeed(create: CreateStorage, seed: number): Promise<void> {
  await using world = await start(create);
  const system = createVirtualSystem({ clock: world.clock, seed });
  const chance = (probability: number): boolean => system.random.next() < probability;
  const pick = <T>(all: readonly T[]): T => all[Math.floor(system.random.next() * all.length)]!;
  const faults = { stalls: 0, failures: 0, isCrashed: false };
  async function fault(): Promise<void> {
    if (chance(faults.stalls)) await sleep(world.clock, pick([1, 30, 300, 1_200]));
    if (faults.isCrashed || chance(faults.failures)) throw down();
  }
  // A request may be lost, and so may its response.
  const overLink = async <T>(request: () => Promise<T>): Promise<T> => {
    await fault();
    return await request().finally(fault);
  };
  await using server = createMemoryBroker({ system });
  const broker: Broker = {
    name: "redis",
    address: "a",
    can: server.can,
    publish: (topic, message, options) => overLink(() => server.publish(topic, message, { at: options?.at })),
    findScheduled: (query) => overLink(() => server.findScheduled!(query)),
    cancel: (...args) => overLink(() => server.cancel!(...args)),
    subscribe: () => Promise.reject(new Error("This broker has no subscribers")),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  const startProcess = () => world.process("a", undefined, { broker });
  const processes = [await startProcess(), await startProcess()];
  const isKv = "hooks" in world;
  if (isKv) Object.assign(world.hooks as object, { get: fault, commit: fault });
  const finish = async (work: Promise<unknown>): Promise<void> => {
    let hasEnded = false;
    await Promise.all([work.finally(() => hasEnded = true), world.until(() => hasEnded, 50)]);
  };
  const wordsIn = async (place: Pick<Broker, "findScheduled">): Promise<string[]> =>
    (await place.findScheduled!({ limit: 9 })).map(({ message }) => JSON.parse(text(message.body)));

  let moment = 0;
  const calls: Call[] = [{ kind: "cancelEvent", word: undefined, start: 0, end: 0, isConfirmed: true }];
  async function call(): Promise<void> {
    const [kind, { mesh, write, cancel }] = [pick(KINDS), pick(processes)];
    const word = kind.startsWith("cancel") ? undefined : `${kind} ${calls.length}`;
    const record: Call = { kind, word, start: ++moment, end: Infinity, isConfirmed: false };
    calls.push(record);
    record.isConfirmed = await ({
      publish: () => mesh.publish("a", word, TIMER),
      write: () => write("a", word!, TIMER),
      cancelEvent: () => mesh.cancelEvent("a", TIMER.id),
      cancelWithWrite: () => cancel("a", TIMER.id),
    })[kind]().then(() => true, () => false);
    record.end = ++moment;
  }

  for (let round = 0; round < 8; round++) {
    const isCalm = chance(0.25);
    Object.assign(faults, {
      stalls: isCalm ? 0 : pick([0, 0.3]),
      failures: isCalm ? 0 : pick([0, 0.1, 0.3]),
    });
    const crash = !isCalm && chance(0.2) &&
      sleep(world.clock, pick([0, 40, 400])).then(() => faults.isCrashed = true);
    const firstOfRound = calls.length;
    const delays = Array.from({ length: isCalm ? 1 : pick([1, 2, 3]) }, () => pick([0, 20, 400]));
    await finish(Promise.all([crash, ...delays.map((ms) => sleep(world.clock, ms).then(call))]));
    if (crash) await finish(Promise.resolve(processes.shift()!.stop()));
    Object.assign(faults, { stalls: 0, failures: 0, isCrashed: false });
    if (crash) processes.push(await startProcess());

    // A publish cannot give way to a write at the same time if it fails before it has seen that write.
    const newCalls = calls.slice(firstOfRound);
    const mayLeaveTwo = newCalls.some((one) =>
      one.kind === "publish" && !one.isConfirmed &&
      newCalls.some(({ kind, start, end }) => kind === "write" && start < one.end && end > one.start)
    );
    if (mayLeaveTwo) {
      await finish(processes[0]!.mesh.publish("a", "repeated", TIMER));
      calls.push({ kind: "publish", word: "repeated", start: ++moment, end: ++moment, isConfirmed: true });
    }
    const allowed = lastOf(calls).map(({ word }) => word);
    const history = () => `seed ${seed}: ${JSON.stringify(calls.slice(-6))}`;
    const { kind } = calls.at(-1)!;
    // Only after an SQL transaction, an outage or a crash may the broker's timer last until the relay has caught up.
    if (isCalm && (kind === "publish" || kind === "cancelEvent")) {
      for (const word of await wordsIn(server)) assert.ok(allowed.includes(word), history());
    }
    if (chance(0.5) && round < 7) continue;
    let words: string[] = [];
    let calmSteps = 0;
    await world.until(async () => {
      const { lanes } = await processes[0]!.state();
      words = [...await wordsIn(server), ...await wordsIn(processes[0]!.later())];
      const hasWithdrawal = isKv &&
        (world as unknown as { keys(prefix: string): string[] }).keys("muon.outbox.for/").length > 0;
      return !hasWithdrawal && lanes.every(({ waiting }) => waiting === 0) && ++calmSteps > 3;
    }, 500);
    assert.ok(words.length <= 1 && allowed.includes(words[0]), `${JSON.stringify(words)} after ${history()}`);
  }
}

/** Adds the test for one kind of storage. With a server, it takes a tenth of the seeds. */
export function timerFaultTests(create: CreateStorage, seedCount = 20): void {
  test("stalls, outages and crashes leave the timer of one of the last calls", async () => {
    await using world = await start(create);
    const lastSeed = world.pause === undefined ? seedCount : seedCount / 10;
    for (let seed = 1; seed <= lastSeed; seed++) await runSeed(create, seed);
  });
}
