/**
 * The risks of losing data that a service accepts, and those that it has found on its servers.
 *
 * @module
 */

import type { Logger } from "../log/log.ts";
import type { Clock, Timer } from "./clock.ts";

/** How often a risk is read again while it lasts, in ms. */
const RECHECK_INTERVAL = 10_000;

/** Matches a part in the option `acceptDataLoss`. */
export const PART_NAME = /^[\w.+-]+-(?:store|broker)$/;

/** Whether the option `acceptDataLoss` covers what a plugin creates. */
export function acceptsDataLoss(
  accepted: boolean | readonly string[] | undefined,
  { kind, name }: { readonly kind: string; readonly name: string },
): boolean {
  if (typeof accepted !== "object") return accepted === true;
  return accepted.includes(`${name}-${kind === "broker" ? "broker" : "store"}`);
}

/** Something in a server's present state that can lose data, such as a missing standby. */
export interface RiskSource {
  /** The store or broker, as the option `acceptDataLoss` names it. */
  readonly part: string;
  /** Asks the server. Returns for each risk what can be lost, and the cure. */
  readonly read: () => Promise<readonly string[]>;
}

interface WatchedSource extends RiskSource {
  risks: readonly string[];
  timer?: Timer;
}

/** Tracks the risks for which a service does not refuse a server, because it already has data there. */
export class DataRisks implements AsyncDisposable {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #sourcesByKey = new Map<string, WatchedSource>();
  #isClosed = false;

  constructor(clock: Clock, log: Logger) {
    this.#clock = clock;
    this.#log = log;
  }

  /** The present risks, by part. */
  get byPart(): Readonly<Record<string, string>> {
    const sources = [...this.#sourcesByKey.values()].filter(({ risks }) => risks.length > 0);
    return Object.fromEntries(Array.from(
      Map.groupBy(sources, ({ part }) => part),
      ([part, group]) => [part, group.flatMap(({ risks }) => risks).join(". ")],
    ));
  }

  /**
   * Reads a source now, and again until it has no risk or cannot be read. A new connection must call this again.
   *
   * @param place Identifies the server or the topic among those of the part. Its earlier source is replaced.
   */
  watch(place: string, source: RiskSource): void {
    if (this.#isClosed) return;
    const key = `${source.part} ${place}`;
    const { risks = [], timer } = this.#sourcesByKey.get(key) ?? {};
    timer?.cancel();
    const watched = { ...source, risks };
    this.#sourcesByKey.set(key, watched);
    void this.#read(key, watched);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    for (const { timer } of this.#sourcesByKey.values()) timer?.cancel();
    this.#sourcesByKey.clear();
    return Promise.resolve();
  }

  async #read(key: string, source: WatchedSource): Promise<void> {
    const risks = await source.read().catch((): string[] => []);
    if (this.#sourcesByKey.get(key) !== source) return;
    for (const risk of risks) {
      if (!source.risks.includes(risk)) this.#log.warn("data is at risk", { part: source.part, risk });
    }
    source.risks = risks;
    if (risks.length === 0) return;
    source.timer = this.#clock.after(RECHECK_INTERVAL, () => void this.#read(key, source), { routine: true });
  }
}
