/**
 * Runs rows side by side, each in its own network. Rows mostly wait, but the start of their programs takes CPU time, so
 * only one row starts at a time.
 *
 * @module
 */

import { RUNTIMES } from "../../../tools/runtimes.ts";
import { Deployment, type Variant } from "./deployment.ts";
import type { Figures } from "./figures.ts";
import { type Row, ROWS } from "./rows.ts";

/** What a run of a row came to. */
export interface Outcome {
  readonly figures: Figures;
  /** What the programs have logged. */
  readonly log: string;
}

/** Returns the usual variant of a row. muon's runtimes change from row to row, and with TLS. grpc-js is made for Node. */
export function variantOf(row: Row, { library, tls }: Pick<Variant, "library" | "tls">): Variant {
  if (library === "grpc-js") return { library, tls, servers: ["node"], caller: "node" };
  const index = ROWS.indexOf(row);
  const runtimeAt = (at: number) => RUNTIMES[at % RUNTIMES.length]!;
  const first = index + Number(tls);
  return {
    library,
    tls,
    servers: Array.from({ length: row.nodes }, (_, node) => runtimeAt(first + node)),
    caller: runtimeAt(first + 1 + index % 2),
  };
}

/** Names a run, as in `vanish, muon with TLS, from bun to deno, bun, node`. */
export function titleOf({ name }: Row, { library, tls, servers, caller }: Variant): string {
  return `${name}, ${library}${tls ? " with TLS" : ""}, from ${caller} to ${servers.join(", ")}`;
}

/** Lets only so many tasks run at a time, in the order of their arrival. */
class Semaphore {
  #free: number;
  readonly #waiting: (() => void)[] = [];

  constructor(size: number) {
    this.#free = size;
  }

  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#free > 0) this.#free--;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free++;
      else next();
    }
  }
}

/** Runs rows. */
export class Runner {
  readonly #running: Semaphore;
  readonly #starting = new Semaphore(1);

  /** @param jobs How many rows run at a time. */
  constructor(jobs = 4) {
    this.#running = new Semaphore(jobs);
  }

  /** Runs a row when it is its turn, and ends all of its programs. */
  run(row: Row, variant: Variant): Promise<Outcome> {
    return this.#running.run(async () => {
      await using system = new Deployment(row, variant);
      const figures = await this.#starting.run(async () => {
        await system.start();
        return row.needsCpu ? await row.run(system) : undefined;
      }) ?? await row.run(system);
      return { figures, log: system.log };
    });
  }
}
