/**
 * The work of the variants that have many finished runs, and one run that waits. Each program gets the kind of work, and
 * the number of finished runs for each measured call.
 *
 * @module
 */
import process from "node:process";
import { load, settings } from "../load.ts";

/** Number of runs on a page. */
export const PAGE = 50;
/** The id of the run that waits. It has started last, and sorts last. */
export const WAITING = "z-waiting";

/** What an engine does in these benchmarks. */
export interface History {
  /** Stores so many finished runs, and then starts the run {@link WAITING}. */
  fill(count: number): Promise<void>;
  /** Returns the ids of the runs that wait. */
  waiting(): Promise<readonly string[]>;
  /** Returns the ids of the latest {@link PAGE} runs. */
  latest(): Promise<readonly string[]>;
  /** Returns the number of failed runs, after all that the overview of an operator asks for. */
  overview?(): Promise<number>;
  /** Starts a run of ten steps, and waits for its end. */
  run(id: string): Promise<void>;
}

/** Measures the kind of work that the command line names. */
export async function measureHistory(history: History): Promise<void> {
  const [kind, runsPerCall] = process.argv.slice(2);
  await history.fill(Math.max(PAGE, settings().calls * Number(runsPerCall)));
  let started = 0;
  const isRight: Readonly<Record<string, () => Promise<boolean>>> = {
    waiting: async () => (await history.waiting()).join() === WAITING,
    latest: () => history.latest().then((ids) => ids.length === PAGE && ids[0] === WAITING),
    overview: async () => await history.overview!() === 0,
    new: () => history.run(`new-${started++}`).then(() => true),
  };
  await load(async () => {
    if (!await isRight[kind!]!()) throw new Error(`wrong result of ${kind}`);
  });
}
