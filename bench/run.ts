/**
 * Runs a question: every variant in processes of its own, by turns.
 *
 * @module
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Runtime } from "../tools/runtimes.ts";
import { Child } from "./child.ts";
import type { Usage } from "./load.ts";
import { install } from "./install.ts";
import { type Figures, isOn, type Question, type Variant } from "./question.ts";

/** How a question is run. */
export interface RunOptions {
  /** What it runs on. */
  readonly runtime: Runtime;
  /** How often each variant is measured. */
  readonly rounds: number;
  /** Calls a run. @default The question's. */
  readonly calls?: number;
  /** Calls at a time. @default The question's. */
  readonly inflight?: number;
  /** Whether the server has core 0 and the load core 1. @default {true} */
  readonly pinned?: boolean;
  /** Which variants. @default All. */
  readonly only?: (variant: Variant) => boolean;
  /** Told before each run. @default Nobody. */
  readonly progress?: (text: string) => void;
}

/** What one variant came to. */
export interface Outcome {
  /** Its figures in each round. */
  readonly rounds: readonly Figures[];
  /** Why it could not run here; then there are no rounds. */
  readonly error?: string;
}

/** What the variants of a question came to, by name. */
export type Outcomes = Record<string, Outcome>;

/** How long a process may take to become ready and warm, and how long to measure, in ms: guards, not measures. */
const PATIENCE = { ready: 600_000, measured: 1_800_000 } as const;

/**
 * The rounds that a question has in a row while the others of its run wait. After a pause of seconds, a process needs more
 * CPU for some rounds, whatever its library, so each block begins with rounds that do not count.
 */
const BLOCK = { leadIn: 4, counted: 5 } as const;

/**
 * Runs a question on one runtime.
 *
 * @returns What its variants came to, by name. A peer that cannot run here says why.
 * @throws {Error} When a variant other than a peer fails.
 */
export async function run(question: Question, options: RunOptions): Promise<Outcomes> {
  return (await runTogether([[question, options]]))[0]!;
}

/**
 * As {@link run}, for several questions. Their blocks take turns, so that their figures can be compared although the
 * machine's speed changes.
 */
export async function runTogether(asked: readonly (readonly [Question, RunOptions])[]): Promise<Outcomes[]> {
  await using stack = new AsyncDisposableStack();
  const runs = asked.map(([question, options]) =>
    stack.adopt(roundsOf(question, options), async (rounds) => void await rounds.return({}))
  );
  const outcomes = new Map<unknown, Outcomes>();
  while (outcomes.size < runs.length) {
    for (const rounds of runs.filter((one) => !outcomes.has(one))) {
      const step = await rounds.next();
      if (step.done) outcomes.set(rounds, step.value);
    }
  }
  return runs.map((rounds) => outcomes.get(rounds)!);
}

/** Measures a question, and pauses before each block of rounds. */
async function* roundsOf(question: Question, options: RunOptions): AsyncGenerator<void, Outcomes> {
  const { only = () => true } = options;
  const variants = question.variants.filter((variant) => isOn(variant, options.runtime) && only(variant));
  const peers = variants.some(({ server, load }) =>
    [server, load].some((program) => program?.script?.startsWith("peers/"))
  );
  if (peers) await install("peers");
  if (question.packages !== undefined) await install(question.packages);
  const rounds = new Map<Variant, Figures[]>(variants.map((variant) => [variant, []]));
  const errors = new Map<Variant, string>();
  const shared = await mkdtemp(join(tmpdir(), "muon-bench-"));
  await using _ = { [Symbol.asyncDispose]: () => rm(shared, { recursive: true, force: true }) };
  await using kept = new AsyncDisposableStack();
  const warm = new Map<Variant, Started>();
  const measure = async (variant: Variant): Promise<Figures> => {
    if (question.warmupRounds === undefined) {
      await using fresh = await start(question, variant, { ...options, shared });
      return await fresh.measure();
    }
    if (!warm.has(variant)) {
      warm.set(variant, kept.use(await start(question, variant, { ...options, shared })));
    }
    return await warm.get(variant)!.measure();
  };
  const play = async (round: number, { counts }: { readonly counts: boolean }): Promise<void> => {
    // A process that stays would be faster in the second of two turns in a row, so its order is never reversed.
    const isReversed = round % 2 === 1 && question.warmupRounds === undefined;
    for (const variant of isReversed ? variants.toReversed() : variants) {
      if (errors.has(variant)) continue;
      options.progress?.(`${question.name}, ${options.runtime}, round ${round + 1}: ${variant.name}`);
      try {
        const figures = await measure(variant);
        if (counts) rounds.get(variant)!.push(figures);
      } catch (error) {
        if (variant.kind !== "peer" && variant.kind !== "go") throw error;
        errors.set(variant, (error as Error).message);
      }
    }
  };
  for (let round = 0; round < options.rounds; round++) {
    if (question.run !== undefined && round % BLOCK.counted === 0) {
      yield;
      for (let i = 0; i < BLOCK.leadIn; i++) await play(round, { counts: false });
    }
    await play(round, { counts: true });
  }
  return Object.fromEntries(variants.map((variant) => {
    const error = errors.get(variant);
    return [variant.name, error === undefined ? { rounds: rounds.get(variant)! } : { rounds: [], error }];
  }));
}

/** The processes of a variant, once they are warm. */
interface Started extends AsyncDisposable {
  /** Measures one round. */
  measure(): Promise<Figures>;
}

async function start(
  question: Question,
  variant: Variant,
  options: RunOptions & { readonly shared: string },
): Promise<Started> {
  const { runtime, pinned = true } = options;
  await using stack = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), "muon-bench-"));
  stack.defer(() => rm(directory, { recursive: true, force: true }));
  const calls = Math.ceil((options.calls ?? question.calls) * (variant.share ?? 1));
  const env = {
    BENCH_DIRECTORY: directory,
    BENCH_SHARED: options.shared,
    BENCH_CALLS: String(calls),
    BENCH_INFLIGHT: String(options.inflight ?? question.inflight ?? 1),
    ...question.warmupRounds !== undefined && { BENCH_WARMUP_ROUNDS: String(question.warmupRounds) },
  };
  const spawn = (core: number, address: string, program: Variant["load"]): Child =>
    stack.adopt(
      new Child(program, {
        runtime,
        core: pinned ? core : undefined,
        staysWarm: question.warmupRounds !== undefined,
        env: { ...env, BENCH_ADDRESS: address },
      }),
      (child) => child.stop(),
    );
  const server = variant.server && spawn(question.sharesCore ? 1 : 0, "", variant.server);
  const load = spawn(1, await server?.expect("ready", PATIENCE.ready) ?? "", variant.load);
  await load.expect("begin", PATIENCE.measured);
  const usage = async (): Promise<Usage> => {
    if (server === undefined) return { cpu: 0, memory: 0 };
    server.say("usage");
    return JSON.parse(await server.expect("usage", PATIENCE.ready)) as Usage;
  };
  const processes = stack.move();
  return {
    async measure() {
      const begin = await usage();
      load.say("go");
      const numbers = JSON.parse(await load.expect("end", PATIENCE.measured)) as Record<string, number>;
      const end = await usage();
      const figures = question.figures({
        load: numbers,
        serverCpu: end.cpu - begin.cpu,
        serverMemory: { begin: begin.memory, end: end.memory },
      });
      for (const { key } of question.measures) {
        if (!Number.isFinite(figures[key])) {
          throw new Error(`${question.name}, ${variant.name}: "${key}" came to ${figures[key]}`);
        }
      }
      return figures;
    },
    [Symbol.asyncDispose]: () => processes.disposeAsync(),
  };
}
