/**
 * Refuses a server whose own settings show that it can lose what it has confirmed.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";

/** The option of a store or a broker that has a {@link DataLossCheck}. */
export interface DataLossOptions {
  /** Whether to use a server whose settings can lose confirmed data. @default {false} */
  readonly acceptDataLoss?: boolean | undefined;
}

/**
 * Checks a server's settings until it has passed once. A later connection is not refused, because a setting that an
 * operator has changed must not stop running services.
 */
export class DataLossCheck {
  #isSettled: boolean;

  constructor({ acceptDataLoss = false }: DataLossOptions) {
    this.#isSettled = acceptDataLoss;
  }

  /**
   * @param risks For each setting that loses data: what is lost, and what to set instead.
   * @throws {MuonError} `failed_precondition`, if there is a risk that is not accepted.
   */
  check(risks: readonly string[]): void {
    this.#isSettled ||= risks.length === 0;
    if (this.#isSettled) return;
    throw new MuonError(
      "failed_precondition",
      `${risks.join(". ")}. To accept that risk, set MUON_ACCEPT_DATA_LOSS=true or --accept_data_loss`,
      { id: "muon.engine", notProcessed: true },
    );
  }
}
