/**
 * Runs a simulated system with many seeds.
 *
 * @module
 */

import { system } from "../preset.ts";
import { messageOf } from "../runtime/base/model/errors.ts";
import { sleep } from "../runtime/base/system/clock.ts";
import { checkOptionNames } from "../runtime/base/util/unknown_options.ts";
import { Simulation, type SimulationResult, type World } from "./simulation.ts";

/** Options of {@link simulate}. */
export interface SimulateOptions {
  /**
   * The number of seeds to run, counting from 1, or a list of seeds. The environment variable `MUON_SEED` overrides
   * this option. @default {20}
   */
  readonly seeds?: number | readonly number[];
  /** Virtual time after which a run fails, in ms. @default {3_600_000} */
  readonly timeout?: number;
  /** Returns the command that repeats a seed, to show in the error message. @default {the message names `MUON_SEED`} */
  readonly command?: (seed: number) => string;
  /** Whether the first seed, and any seed that fails, are run twice to check that they are reproducible. @default {true} */
  readonly verify?: boolean;
}

/** The number of history lines that an error message shows. */
const SHOWN_HISTORY_LINES = 20;
/**
 * The pauses before each repetition of a seed whose runs differ, in ms of real time. They give a module that the
 * earlier run imported time to load.
 */
const PAUSES_BEFORE_SEED_RERUN = [20, 100, 400, 1_000];

/** Thrown when the run of a seed fails. `cause` is the error that the {@link World} function threw. */
export class SimulationError extends Error {
  /** Name of the class. */
  override readonly name = "SimulationError";
  /** The seed that failed. */
  readonly seed: number;
  readonly #history: readonly string[];

  /** @param advice The last line of the message. */
  constructor({ seed, history, failure }: SimulationResult, advice: string) {
    const problem = failure === undefined ? "cannot be repeated" : `failed: ${messageOf(failure.error)}`;
    super([`Seed ${seed} ${problem}`, ...history.slice(-SHOWN_HISTORY_LINES), advice].join("\n"), {
      cause: failure?.error,
    });
    this.seed = seed;
    this.#history = history;
  }

  /** All faults of the run, and all lines added with `note`. */
  get history(): readonly string[] {
    return this.#history;
  }
}

/**
 * Runs a whole system in this process, once for each seed. Time is virtual, and the seed decides every latency, fault
 * and id. The same seed gives the same run on Deno, Bun and Node.
 *
 * @returns The result of each seed.
 * @throws {SimulationError} For the first seed that fails or is not reproducible.
 * @throws {RangeError} If there is no seed, or a seed is not an integer.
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
  checkOptionNames(options, {
    names: ["seeds", "timeout", "command", "verify"],
    of: "simulate",
    takesMore: true,
  });
  const { timeout = 3_600_000, verify = true, command } = options;
  const realSystem = await system();
  const run = (seed: number) => new Simulation(seed, realSystem).run(world, timeout);
  const repeatRun = async (lastResult: SimulationResult) => {
    for (const pauseMs of PAUSES_BEFORE_SEED_RERUN) {
      await sleep(realSystem.clock, lastResult.failure === undefined ? pauseMs : Math.max(pauseMs, 400));
      const repeatedResult = await run(lastResult.seed);
      if (repeatedResult.fingerprint === lastResult.fingerprint) {
        return lastResult.failure === undefined ? repeatedResult : lastResult;
      }
      lastResult = repeatedResult;
    }
    throw new SimulationError(
      lastResult,
      "Each run of this seed is different. Take time and random numbers from `system`, create all state inside the " +
        "world, and pass real I/O to `outside`.",
    );
  };
  const results: SimulationResult[] = [];
  for (const seed of seedsOf(realSystem.platform.env("MUON_SEED") || (options.seeds ?? 20))) {
    const firstResult = await run(seed);
    let result = firstResult;
    if (verify && (results.length === 0 || firstResult.failure !== undefined)) {
      result = await repeatRun(firstResult);
    }
    if (result.failure !== undefined) {
      throw new SimulationError(
        result,
        `Repeat it: ${command?.(seed) ?? `run the same command with MUON_SEED=${seed}`}`,
      );
    }
    // Report a seed that failed at first but passed when it was repeated. That is tolerated only for the first seed,
    // which may fail because modules were still loading.
    if (results.length > 0 && firstResult.failure !== undefined) {
      throw new SimulationError(
        firstResult,
        "It passed when it ran again: the world uses real time, I/O or `import()`.",
      );
    }
    results.push(result);
  }
  return results;
}

function seedsOf(seedOption: string | number | readonly number[]): readonly number[] {
  const seeds = typeof seedOption === "number"
    ? Array.from({ length: Number.isInteger(seedOption) ? seedOption : 0 }, (_, index) => index + 1)
    : typeof seedOption === "string"
    ? [Number(seedOption)]
    : seedOption;
  if (seeds.length > 0 && seeds.every(Number.isInteger)) return seeds;
  throw new RangeError(
    typeof seedOption === "string"
      ? `MUON_SEED must be an integer: current value is "${seedOption}"`
      : `seeds must be a count above 0 or a list of integers: current value is ${seedOption}`,
  );
}
