/**
 * Refuses a server that can lose what it has confirmed. A setting is judged at each start. What a failover changes is
 * judged only while muon has no data on the server, because a node must be able to restart after a failover.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { DataRisks, RiskSource } from "../../runtime/base/system/data_risks.ts";

/** The options of a store or a broker that has a {@link DataLossCheck}. */
export interface DataLossOptions {
  /** Whether to use a server whose settings can lose confirmed data. @default {false} */
  readonly acceptDataLoss?: boolean | undefined;
  /** @internal Gets the risks that are not refused. @default {they are not reported} */
  readonly dataRisks?: DataRisks | undefined;
}

/** What a store or a broker has found on its server. Each text says what can be lost, and the cure. */
export interface ServerRisks {
  /** The server or the topic, if the part has several, or a process can have the part twice. @default {""} */
  readonly place?: string;
  /** The settings that lose data. @default {none} */
  readonly settings?: readonly string[];
  /** Set if the server's present state may lose data. @default {it does not} */
  readonly state?:
    | Pick<RiskSource, "read"> & { readonly hasData: () => boolean | Promise<boolean> }
    | undefined;
}

/**
 * Checks each place until it has passed once. A later connection is not refused, because a setting that an operator has
 * changed must not stop running services.
 */
export class DataLossCheck {
  readonly #isAccepted: boolean;
  readonly #part: string;
  readonly #dataRisks: DataRisks | undefined;
  readonly #passedPlaces = new Set<string>();

  /** @param part The name of the plugin, followed by `-store` or `-broker`. */
  constructor(part: string, { acceptDataLoss = false, dataRisks }: DataLossOptions) {
    this.#isAccepted = acceptDataLoss;
    this.#part = part;
    this.#dataRisks = dataRisks;
  }

  /** @throws {MuonError} `failed_precondition`, if there is a risk that is not accepted. */
  async check({ place = "", settings = [], state }: ServerRisks): Promise<void> {
    if (this.#isAccepted) return;
    const part = this.#part;
    if (!this.#passedPlaces.has(place)) {
      const risks = [...settings, ...state === undefined || await state.hasData() ? [] : await state.read()];
      if (risks.length > 0) {
        const advice = `To accept that risk, set MUON_ACCEPT_DATA_LOSS=${part} or --accept_data_loss=${part}`;
        throw new MuonError("failed_precondition", [...risks, advice].join(". "), {
          id: "muon.engine",
          notProcessed: true,
        });
      }
      this.#passedPlaces.add(place);
    }
    if (state !== undefined) this.#dataRisks?.watch(place, { part, read: state.read });
  }
}
