/**
 * Values that all services of a process share.
 *
 * @module
 */

// Store the values on `globalThis`, because a process may have loaded several copies of muon. Raise the key's version
// if a release changes the class of a shared value, because a copy of another release would fail on that value.
const GLOBAL_KEY = Symbol.for("muon.shared.v2");
const valuesByClock: WeakMap<object, Map<string, unknown>> =
  (globalThis as { [GLOBAL_KEY]?: WeakMap<object, Map<string, unknown>> })[GLOBAL_KEY] ??= new WeakMap();

/**
 * Returns the shared value with this name for a clock. The first call creates the value. Values are kept per clock, so
 * that a test with its own clock shares nothing with other tests.
 *
 * @example
 * ```ts
 * const bus = sharedBy(system.clock, "bus", () => new MemoryBus());
 * ```
 */
export function sharedBy<T>(clock: object, name: string, create: () => T): T {
  let valuesByName = valuesByClock.get(clock);
  if (valuesByName === undefined) valuesByClock.set(clock, valuesByName = new Map());
  if (!valuesByName.has(name)) valuesByName.set(name, create());
  return valuesByName.get(name) as T;
}
