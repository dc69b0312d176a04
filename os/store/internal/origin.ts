/**
 * Detects that an operator has emptied or dropped the tables of an SQL store.
 *
 * An SQL store holds a random number that identifies it, called its origin, in a row with the empty key. No list, watch
 * or dump includes that row, and muon never deletes it. So if the origin is gone or differs, the other rows were
 * removed with it.
 *
 * @module
 */

import { MissingTablesError } from "../../../runtime/base/system/server_errors.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { Kv } from "../kv.ts";

/** How often the origin is read, in ms. */
const ORIGIN_READ_INTERVAL = 5_000;
const RECOVERY_ADVICE = "Restore a backup, or add its rules and revocations again. Then restart this process";

/** A store that has an origin. */
export type WithOrigin = Required<Pick<Kv, "readOrigin">>;

/** Options of {@link StoreOriginCheck}. */
export interface StoreOriginCheckOptions {
  /** URL of the store, without its password. */
  readonly url: string;
  /** The clock that times the background reads. */
  readonly clock: Clock;
  /** The logger, which gets one line for each loss of the tables. */
  readonly log: Logger;
  /** Stops the background reads when it is aborted. */
  readonly closing: AbortSignal;
}

/** Detects lost tables, by comparing a store's origin with the first origin that this process has seen. */
export class StoreOriginCheck {
  readonly #store: WithOrigin;
  readonly #options: StoreOriginCheckOptions;
  #firstOrigin: number | undefined;
  #pendingRead: Promise<void> | undefined;
  #isLost = false;

  /** Starts to read the origin periodically in the background. */
  constructor(store: WithOrigin, options: StoreOriginCheckOptions) {
    this.#store = store;
    this.#options = options;
    void this.#readPeriodically();
  }

  /** Reads the origin now. Never rejects: while the store is unreachable, the last result stays valid. */
  refresh(): Promise<void> {
    return this.#pendingRead ??= this.#readOrigin().finally(() => this.#pendingRead = undefined);
  }

  /**
   * @throws {MuonError} `data_loss`, if the last read found that the tables were emptied, or are missing for this
   *   database account.
   */
  throwIfLost(): void {
    if (!this.#isLost) return;
    const message =
      `The tables of the store ${this.#options.url} were emptied or dropped. ${RECOVERY_ADVICE}`;
    throw new MuonError("data_loss", message, { id: "muon.kv" });
  }

  async #readOrigin(): Promise<void> {
    try {
      // Create an origin only at first. After a loss, a new origin would collide with the row that a restore brings
      // back.
      const origin = await this.#store.readOrigin({ create: this.#firstOrigin === undefined });
      this.#firstOrigin ??= origin;
      this.#setLost(origin !== this.#firstOrigin);
    } catch (error) {
      if (error instanceof MissingTablesError && this.#firstOrigin !== undefined) this.#setLost(true);
    }
  }

  #setLost(isLost: boolean): void {
    const { log, url } = this.#options;
    if (isLost === this.#isLost) return;
    this.#isLost = isLost;
    if (!isLost) return log.info("the store's tables are restored", { store: url });
    log.error(
      `the store's tables were emptied or dropped: its entries are lost, also rules and revoked tokens. ${RECOVERY_ADVICE}`,
      { store: url },
    );
  }

  async #readPeriodically(): Promise<void> {
    const { clock, closing: signal } = this.#options;
    while (!signal.aborted) {
      await this.refresh();
      await sleep(clock, timeUntilPollTick(clock, ORIGIN_READ_INTERVAL), {
        signal,
        background: true,
        routine: true,
      })
        .catch(
          () => {},
        );
    }
  }
}
