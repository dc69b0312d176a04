/**
 * Remembers the services that have no node, because a map from which a crashed service vanishes looks healthy.
 *
 * @module
 */

import type { Edge, ServiceView, SpanView } from "./model.ts";

/** How long a service is shown after its last node has left, or after the last call that has not reached it, in ms. */
const SHOWN_FOR = 600_000;
/** The most services that only failed calls name, because a caller may use any name. */
const MAX_CALLED_SERVICES = 20;

/** Adds the services that are gone to those of the registry. */
export class GoneServices {
  /** Each service as it was last registered, and when that was, in ms since the epoch. */
  readonly #lastRegistered = new Map<string, { readonly view: ServiceView; readonly time: number }>();
  /** When a call last failed to reach each service, in ms since the epoch. */
  readonly #lastMissedAt = new Map<string, number>();

  /** Records a call that has not reached its service. A caller's recording also tells of a crash before the dashboard ran. */
  addSpan({ kind, store, service, status, start }: SpanView): void {
    if (kind !== "client" || store || status !== "unavailable") return;
    this.#lastMissedAt.set(service, Math.max(start, this.#lastMissedAt.get(service) ?? 0));
  }

  /**
   * Returns the registered services and those that are gone, by name.
   *
   * @param options `time` is the current time, in ms since the epoch. `edges` is the current traffic.
   */
  addedTo(
    registered: readonly ServiceView[],
    { time, edges }: { readonly time: number; readonly edges: readonly Edge[] },
  ): readonly ServiceView[] {
    for (const view of registered) this.#lastRegistered.set(view.name, { view, time });
    // A service whose calls succeed is not gone, although it has no record. Its callers use an address.
    for (const { to, rate, errors } of edges) if (errors < rate / 2) this.#lastMissedAt.delete(to);
    const calledNames = [...this.#lastMissedAt].sort(([, a], [, b]) => b - a).map(([name]) => name);
    for (const name of calledNames.slice(MAX_CALLED_SERVICES)) this.#lastMissedAt.delete(name);
    const goneNames = new Set([...this.#lastRegistered.keys(), ...this.#lastMissedAt.keys()])
      .difference(new Set(registered.map(({ name }) => name)));
    const goneServices = [...goneNames].flatMap((name): ServiceView[] => {
      const { view, time: leftAt } = this.#lastRegistered.get(name) ?? {};
      if (time - Math.max(leftAt ?? -Infinity, this.#lastMissedAt.get(name) ?? -Infinity) <= SHOWN_FOR) {
        const unknownView = { name, versions: [], metadata: {}, methods: [], topics: [] };
        return [{ ...view ?? unknownView, isGone: true, ...leftAt !== undefined && { leftAt } }];
      }
      this.#lastRegistered.delete(name);
      this.#lastMissedAt.delete(name);
      return [];
    });
    if (goneServices.length === 0) return registered;
    return [...registered, ...goneServices].sort((a, b) => a.name < b.name ? -1 : 1);
  }
}
