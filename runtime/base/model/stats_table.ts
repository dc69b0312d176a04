/**
 * Counters by name, with a limited number of names. Names may come from outside, for example through a gateway.
 *
 * @module
 */

/** The maximum number of names that get their own counters although they are not known to exist. */
const MAX_UNKNOWN_NAMES = 100;
/** The maximum number of names that get their own counters. */
const MAX_NAMES = 10_000;

/**
 * Counters by name. Names that are known to exist have their own counters. So do the first unknown names, such as the
 * endpoints of a service that is down. All other names share one set of counters, so that callers cannot create
 * counters without limit.
 *
 * @example
 * ```ts
 * const table = new StatsTable((topic) => ({ topic, published: 0 }));
 * table.of("user.created", true).published++;
 * ```
 */
export class StatsTable<T> {
  readonly #createCounters: (name: string) => T;
  readonly #countersByName = new Map<string, T>();
  #unknownNameCount = 0;

  /** @param createCounters Creates the counters for a name. The shared counters have the name `other`. */
  constructor(createCounters: (name: string) => T) {
    this.#createCounters = createCounters;
  }

  /**
   * Returns the counters of a name.
   *
   * @param isKnown Whether the name is known to exist.
   */
  of(name: string, isKnown: boolean): T {
    const counters = this.#countersByName.get(name);
    if (counters !== undefined) return counters;
    if (this.#countersByName.size >= MAX_NAMES || (!isKnown && this.#unknownNameCount >= MAX_UNKNOWN_NAMES)) {
      return this.#add("other");
    }
    if (!isKnown) this.#unknownNameCount++;
    return this.#add(name);
  }

  /** Returns all counters. */
  values(): Iterable<T> {
    return this.#countersByName.values();
  }

  #add(name: string): T {
    let counters = this.#countersByName.get(name);
    if (counters === undefined) this.#countersByName.set(name, counters = this.#createCounters(name));
    return counters;
  }
}
