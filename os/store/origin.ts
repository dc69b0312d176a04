/**
 * Notices that an operator has emptied or dropped the tables of an SQL store.
 *
 * Such a store keeps a random number, its origin, in a row with the empty key. No list, watch or dump has that row, and
 * muon never deletes it. So if the origin is gone or differs, the other rows were removed with it.
 *
 * @module
 */

import { MissingTablesError } from "../../runtime/engine_support/errors.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { untilBeat } from "../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import type { Logger } from "../../runtime/system/log.ts";

/** How often the origin is read, in ms. */
const INTERVAL = 5_000;
const ADVICE = "Restore a backup, or add its rules and revocations again. Then restart this process";

/** The key of the method that reads the origin. A program's own store may have a member of any name. */
export const READ_ORIGIN: unique symbol = Symbol("read origin");

/** A store with an origin. */
export interface WithOrigin {
  /** Returns the origin, if there is one. With `create`, it adds a missing one if this account may write. */
  [READ_ORIGIN](options: { readonly create: boolean }): Promise<number | undefined>;
}

/** Options of {@link OriginCheck}. */
export interface OriginCheckOptions {
  /** URL of the store, without its password. */
  readonly url: string;
  /** Paces the reads in the background. */
  readonly clock: Clock;
  /** Logs each loss once. */
  readonly log: Logger;
  /** Ends the reads in the background. */
  readonly closing: AbortSignal;
}

/** Compares the origin of a store with the first one that this process has seen. */
export class OriginCheck {
  readonly #store: WithOrigin;
  readonly #options: OriginCheckOptions;
  #first: number | undefined;
  #reading: Promise<void> | undefined;
  #isLost = false;

  /** Starts to read in the background. */
  constructor(store: WithOrigin, options: OriginCheckOptions) {
    this.#store = store;
    this.#options = options;
    void this.#follow();
  }

  /** Reads the origin now. Never rejects: while the store is away, the last result counts. */
  refresh(): Promise<void> {
    return this.#reading ??= this.#read().finally(() => this.#reading = undefined);
  }

  /** @throws {MuonError} `data_loss`, if the last read has found the tables emptied, or missing for this account. */
  throwIfLost(): void {
    if (!this.#isLost) return;
    const message = `The tables of the store ${this.#options.url} were emptied or dropped. ${ADVICE}`;
    throw new MuonError("data_loss", message, { id: "muon.kv" });
  }

  async #read(): Promise<void> {
    try {
      // After a loss, a new origin would be in the way of the row that a restore brings back.
      const origin = await this.#store[READ_ORIGIN]({ create: this.#first === undefined });
      this.#first ??= origin;
      this.#note(origin !== this.#first);
    } catch (error) {
      if (error instanceof MissingTablesError && this.#first !== undefined) this.#note(true);
    }
  }

  #note(isLost: boolean): void {
    const { log, url } = this.#options;
    if (isLost === this.#isLost) return;
    this.#isLost = isLost;
    if (!isLost) return log.info("the store's tables are restored", { store: url });
    log.error(
      `the store's tables were emptied or dropped: its entries are lost, also rules and revoked tokens. ${ADVICE}`,
      { store: url },
    );
  }

  async #follow(): Promise<void> {
    const { clock, closing: signal } = this.#options;
    while (!signal.aborted) {
      await this.refresh();
      await sleep(clock, untilBeat(clock, INTERVAL), { signal, background: true, routine: true }).catch(
        () => {},
      );
    }
  }
}
