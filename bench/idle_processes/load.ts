/**
 * Starts processes, and measures what they use while they do nothing.
 */
import { build, stop } from "esbuild";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { PACKAGE_NAMES } from "../../runtime/base/system/packages.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { Child } from "../child.ts";
import { measure, settings, type Usage } from "../load.ts";

/** How long they do nothing, in ms: longer than the time between two renewals. */
const IDLE = 20_500;
/** What goes on after a start, a process's first garbage collection for example, in ms. */
const SETTLED = 3_000;
const PATIENCE = 120_000;

const { calls: count, directory } = settings();
const idle = count < 10 ? 100 : IDLE;

// In one file, as starting a hundred processes from sources takes minutes.
const script = join(directory, "member.mjs");
await build({
  entryPoints: [join(ROOT, "bench/idle_processes/member.ts")],
  outfile: script,
  bundle: true,
  platform: "node",
  format: "esm",
  target: "node26",
  external: [...PACKAGE_NAMES],
  banner: {
    js: `const require = globalThis.process.getBuiltinModule("module").createRequire(import.meta.url);`,
  },
  logLevel: "silent",
});
await stop();

await measure(async () => ({
  together: await coresOf((i) => [String(i), String(i ^ 1), join(directory, "nodes")]),
  subscribed: await coresOf((i) => [String(i), String(i ^ 1), join(directory, "subscribers"), "bench.event"]),
  alone: await coresOf((i) => [String(i)]),
}));

/** How many cores `count`, an even number of, idle processes use, together. */
async function coresOf(args: (i: number) => readonly string[]): Promise<number> {
  const members: Child[] = [];
  try {
    // Two at a time, which call each other: fifty that start at once would time out.
    for (let i = 0; i < count; i += 2) {
      const pair = [i, i + 1].map((n) => new Child({ script, args: args(n) }, { runtime: currentRuntime() }));
      members.push(...pair);
      await Promise.all(pair.map((member) => member.expect("ready", PATIENCE)));
    }
    await sleep(Math.min(SETTLED, idle));
    const before = await cpuOf(members);
    const began = performance.now();
    await sleep(idle);
    return (await cpuOf(members) - before) / 1000 / (performance.now() - began);
  } finally {
    await Promise.all(members.map((member) => member.stop()));
  }
}

/** What they have used so far, in µs. */
async function cpuOf(members: readonly Child[]): Promise<number> {
  const used = await Promise.all(members.map(async (member) => {
    member.say("usage");
    return (JSON.parse(await member.expect("usage", PATIENCE)) as Usage).cpu;
  }));
  return used.reduce((sum, cpu) => sum + cpu, 0);
}
