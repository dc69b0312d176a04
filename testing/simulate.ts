/**
 * Runs a simulated system with many seeds.
 *
 * @module
 */

import { system } from "../preset.ts";
import { messageOf } from "../runtime/model/errors.ts";
import { sleep } from "../runtime/system/clock.ts";
import { warnOfNames } from "../runtime/util/unknown_options.ts";
import { Simulation, type SimulationResult, type World } from "./simulation.ts";

/** Options of {@link simulate}. */
export interface SimulateOptions {
  /** How many seeds to run, from 1, or a list of them. The variable `MUON_SEED` replaces it. @default {20} */
  readonly seeds?: number | readonly number[];
  /** Virtual time after which a run fails, in ms. @default {3_600_000} */
  readonly timeout?: number;
  /** Returns the command that repeats a seed, for the error. @default {the error names `MUON_SEED`} */
  readonly command?: (seed: number) => string;
  /** Whether the first seed, and a seed that fails, run twice to check that they can be repeated. @default {true} */
  readonly verify?: boolean;
}

/** Lines of the history that an error shows. */
const SHOWN = 20;
/** Real time between two runs of a seed that differ, in ms. A module that the first one imports loads meanwhile. */
const PAUSES = [20, 100, 400, 1_000];

/** A seed has failed. `cause` is what the world threw. */
export class SimulationError extends Error {
  /** Name of the class. */
  override readonly name = "SimulationError";
  /** The seed. */
  readonly seed: number;
  readonly #history: readonly string[];

  /** @param advice The last line of the message. */
  constructor({ seed, history, failure }: SimulationResult, advice: string) {
    const what = failure === undefined ? "cannot be repeated" : `failed: ${messageOf(failure.error)}`;
    super([`Seed ${seed} ${what}`, ...history.slice(-SHOWN), advice].join("\n"), { cause: failure?.error });
    this.seed = seed;
    this.#history = history;
  }

  /** All faults and notes of the run. */
  get history(): readonly string[] {
    return this.#history;
  }
}

/**
 * Runs a whole system in this process, once for each seed. Time is virtual, and the seed decides every latency, fault
 * and id. The same seed gives the same run on Deno, Bun and Node.
 *
 * @returns The result of each seed.
 * @throws {SimulationError} For the first seed that fails or cannot be repeated.
 * @throws {RangeError} If there is no seed, or one is not an integer.
 *
 * @example
 * ```ts
 * await simulate(async (sim) => {
 *   const server = sim.spawn("server", (system) => createService({ system }).handle(Greeter).start());
 *   await server.result;
 *   const mesh = await sim.spawn("client", (system) => connect({ system })).result;
 *   server.block(sim.between(0, 2_000));
 *   await mesh.client<Greeter>("greeter").hello({ name: "Ada" });
 * }, { seeds: 100 });
 * ```
 */
export async function simulate(world: World, options: SimulateOptions = {}): Promise<SimulationResult[]> {
  warnOfNames(options, { names: ["seeds", "timeout", "command", "verify"], of: "simulate", takesMore: true });
  const { timeout = 3_600_000, verify = true, command } = options;
  const real = await system();
  const run = (seed: number) => new Simulation(seed, real).run(world, timeout);
  const repeat = async (last: SimulationResult) => {
    for (const pause of PAUSES) {
      await sleep(real.clock, last.failure === undefined ? pause : Math.max(pause, 400));
      const next = await run(last.seed);
      if (next.fingerprint === last.fingerprint) return last.failure === undefined ? next : last;
      last = next;
    }
    throw new SimulationError(
      last,
      "Each run of this seed is different. Take time and random numbers from `system`, create all state inside the " +
        "world, and pass real I/O to `outside`.",
    );
  };
  const results: SimulationResult[] = [];
  for (const seed of seedsOf(real.platform.env("MUON_SEED") || (options.seeds ?? 20))) {
    const first = await run(seed);
    let result = first;
    if (verify && (results.length === 0 || first.failure !== undefined)) result = await repeat(first);
    if (result.failure !== undefined) {
      throw new SimulationError(
        result,
        `Repeat it: ${command?.(seed) ?? `run the same command with MUON_SEED=${seed}`}`,
      );
    }
    // Only the first seed may fail because modules were still loading.
    if (results.length > 0 && first.failure !== undefined) {
      throw new SimulationError(
        first,
        "It passed when it ran again: the world uses real time, I/O or `import()`.",
      );
    }
    results.push(result);
  }
  return results;
}

function seedsOf(given: string | number | readonly number[]): readonly number[] {
  const seeds = typeof given === "number"
    ? Array.from({ length: Number.isInteger(given) ? given : 0 }, (_, index) => index + 1)
    : typeof given === "string"
    ? [Number(given)]
    : given;
  if (seeds.length > 0 && seeds.every(Number.isInteger)) return seeds;
  throw new RangeError(
    typeof given === "string"
      ? `MUON_SEED must be an integer: current value is "${given}"`
      : `seeds must be a count above 0 or a list of integers: current value is ${given}`,
  );
}
