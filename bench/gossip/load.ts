/**
 * Starts nine members, registers services, kills members, and then lets a ring of 60 idle.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type Spawned, spawnOn } from "../../tests/processes.ts";
import { startMember } from "../../tests/support/gossip.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { measure, settings } from "../load.ts";

const { calls: repeats } = settings();
const [processes, ring, idle] = repeats < 3 ? [2, 3, 100] : [9, 60, 60_000];
const members: { readonly id: string; readonly address: string; readonly process: Spawned }[] = [];

async function start(id: string): Promise<void> {
  const args = [id, ...members.slice(-1).map(({ address }) => address)];
  const process = spawnOn(currentRuntime(), "bench/gossip/member.ts", { args });
  members.push({ id, process, address: (await process.ready(/ready (\S+)\n/))[1]! });
}

/** Returns the number that each member prints after these words. */
function numbersAfter(words: string): Promise<number[]> {
  return Promise.all(
    members.map(async ({ process }) => Number((await process.ready(new RegExp(`${words} (\\d+)\n`)))[1])),
  );
}

/** Returns the time from a change until the last member has printed it, in ms. */
async function timeOf(change: () => string): Promise<number> {
  await sleep(1_000 + 1_000 * Math.random());
  const began = Date.now();
  return Math.max(...await numbersAfter(change())) - began;
}

async function cpuAfterIdle(label: string): Promise<number[]> {
  await sleep(idle);
  for (const { process } of members) process.write(`cpu ${label}\n`);
  return await numbersAfter(`cpu ${label}`);
}

const median = (values: number[]) => values.sort((a, b) => a - b)[values.length >> 1]!;

await measure(async () => {
  const [registered, killed]: [number[], number[]] = [[], []];
  for (let i = 0; i < processes; i++) await start(`first${i}`);
  for (let i = 0; i < repeats; i++) {
    registered.push(
      await timeOf(() => {
        members[0]!.process.write(`register service${i}\n`);
        return `create service${i}`;
      }),
    );
    killed.push(
      await timeOf(() => {
        const { id, process } = members.shift()!;
        process.signal("SIGKILL");
        return `delete ${id}`;
      }),
    );
    await start(`next${i}`);
  }
  for (let i = processes; i < ring; i++) await startMember({ seeds: [members[0]!.address] });
  const before = await cpuAfterIdle("before");
  const used = (await cpuAfterIdle("after")).map((cpu, i) => cpu - before[i]!);
  await Promise.all(members.map(({ process }) => process.stop()));
  return { registered: median(registered), killed: median(killed), idle: median(used) / idle / 10 };
});
