/**
 * Captures a value at the moment when it is passed to muon, so that the caller may change its object right afterwards.
 * No copy is made for this: an operation that has to wait first encodes the value, and keeps the bytes as a snapshot.
 *
 * @module
 */

import { isPromise, isStream } from "../util/async.ts";
import { hasAt } from "../util/bytes.ts";
import { type Handler, intercept, type Interceptor, type Invocation } from "./interceptor.ts";
import { LIMITS } from "./policy.ts";

/**
 * A value that a caller has passed, protected against later changes by the caller. `E` is the type of the encoded
 * value.
 */
export abstract class PassedValue<E extends { readonly body: Uint8Array } = { readonly body: Uint8Array }> {
  /** The caller's object, which may have changed since it was encoded. */
  protected value: unknown;
  /** The encoded snapshot of the value as it was passed, or `undefined` if no snapshot has been taken. */
  protected snapshot: E | undefined = undefined;
  /** Whether the user's code has received the value since it was last passed on, and so may have changed it on purpose. */
  #isLent = false;
  #wasLent = false;
  #isUnencodable = false;
  /** The position in the chain of the last interceptor that has called `next`. */
  #interceptorPosition = -1;

  constructor(value: unknown) {
    this.value = value;
  }

  /** Encodes the value in the same format as `like`. Without `like`, uses the format that will probably be needed. */
  protected abstract encode(like?: E): E;

  protected abstract decode(encoded: E): unknown;

  /** Whether the value is a stream. The items of a stream are encoded when they are yielded. */
  get isStream(): boolean {
    return isStream(this.value);
  }

  /** Takes a snapshot of the value by encoding it, unless there is one already. Call this method before waiting. */
  keep(): void {
    if (this.snapshot !== undefined || this.#isUnencodable || this.isStream) return;
    try {
      this.snapshot = this.encode();
    } catch {
      // Ignore the error, because an interceptor may still replace the value. Otherwise encoding fails again where the
      // bytes are needed.
      this.#isUnencodable = true;
    }
  }

  /**
   * Returns the value as it was passed: the caller's own object, or a copy decoded from the snapshot if that object has
   * changed.
   */
  current(): unknown {
    const { snapshot } = this;
    if (snapshot !== undefined && !this.#isLent && !this.#isUnchanged(snapshot)) {
      this.value = this.decode(snapshot);
    }
    return this.value;
  }

  /**
   * Returns the value to user code that may change it on purpose. {@link takeBack} accepts these changes. A value with
   * methods or getters is never replaced by a decoded copy, because the copy would lack them.
   */
  lend(): unknown {
    const value = this.snapshot === undefined || this.#isLent || isPlainData(this.value)
      ? this.current()
      : this.value;
    this.#isLent = this.#wasLent = true;
    return value;
  }

  /** Accepts the changes that were made since {@link lend}, by discarding the old snapshot. */
  takeBack(): void {
    if (this.#isLent) this.forget();
    this.#isLent = false;
  }

  /**
   * Replaces the value with a value that an interceptor has set. The interceptor still holds that value, and may change
   * it.
   */
  replace(value: unknown): void {
    this.value = value;
    this.#isLent = this.#wasLent = true;
    this.forget();
  }

  /** Discards the encoded snapshot. */
  forget(): void {
    this.snapshot = undefined;
    this.#isUnencodable = false;
  }

  /** Records that the interceptors from this position on are about to run. */
  enter(position: number): void {
    this.#interceptorPosition = position - 1;
  }

  /**
   * Records that the interceptor at this position calls `next`. If it calls `next` a second time, it may have held and
   * changed the value in between, so the snapshot is discarded.
   */
  handOn(position: number): void {
    if (this.#wasLent && position <= this.#interceptorPosition) this.#isLent = true;
    this.#interceptorPosition = position;
    this.takeBack();
  }

  #isUnchanged(snapshot: E): boolean {
    try {
      const { body } = this.encode(snapshot);
      return body.length === snapshot.body.length && hasAt(body, 0, snapshot.body, body.length);
    } catch {
      return false;
    }
  }
}

/**
 * Like {@link intercept}, but protects the passed value. A snapshot is taken before an interceptor waits, and again
 * after an interceptor that has read the value calls `next`.
 *
 * @param options `passedOf` returns the passed value of an invocation. `first` is the position of the first of these
 *   interceptors, if other interceptors run around them.
 */
export function interceptPassed(
  interceptors: readonly Interceptor[],
  handler: Handler,
  { passedOf, first = 0 }: {
    readonly passedOf: (invocation: Invocation) => PassedValue;
    readonly first?: number;
  },
): Handler {
  const trackerAt = (position: number): Interceptor => (next) => (invocation) => {
    const passedValue = passedOf(invocation);
    if (position === first) passedValue.enter(first);
    else passedValue.handOn(position - 1);
    const result = next(invocation);
    if (isPromise(result)) passedValue.keep();
    return result;
  };
  return intercept(
    [
      trackerAt(first),
      ...interceptors.flatMap((interceptor, index) => [interceptor, trackerAt(first + index + 1)]),
    ],
    handler,
  );
}

/**
 * Whether a value is plain data, of which a codec loses nothing: it has no instance of the user's classes, no `toJSON`
 * and no getter.
 */
function isPlainData(value: unknown, depth = 0): boolean {
  if (typeof value !== "object" || value === null) return true;
  const prototype = Object.getPrototypeOf(value);
  if (prototype === Uint8Array.prototype) return true;
  if (value instanceof Date) return Object.getPrototypeOf(prototype) === Object.prototype;
  if (depth > LIMITS.maxDepth) return false;
  if (prototype === Map.prototype || prototype === Set.prototype) {
    return isPlainData([...value as Set<unknown>], depth + 1);
  }
  if (prototype === Array.prototype) {
    return (value as unknown[]).every((item) => isPlainData(item, depth + 1));
  }
  return prototype === Object.prototype && Reflect.ownKeys(value).every((key) => {
    const { enumerable, get, value: fieldValue } = Object.getOwnPropertyDescriptor(value, key)!;
    return typeof key === "string" && key !== "toJSON" && enumerable && get === undefined &&
      isPlainData(fieldValue, depth + 1);
  });
}

/**
 * Makes a shallow copy of options that are read after a wait, so that the caller may change its object. An instance of
 * a class is not copied, because the copy would lack its getters.
 */
export function takeOptions<T>(options: T): T {
  return typeof options === "object" && options !== null &&
      Object.getPrototypeOf(options) === Object.prototype
    ? { ...options }
    : options;
}
