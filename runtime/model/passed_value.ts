/**
 * A value is taken when it is passed, so that its owner may change it right afterwards. Nothing is copied for that: an
 * operation that has to wait encodes the value before it does, and keeps the bytes.
 *
 * @module
 */

import { isPromise, isStream } from "../util/async.ts";
import { hasAt } from "../util/bytes.ts";
import { type Handler, intercept, type Interceptor, type Invocation } from "./interceptor.ts";
import { LIMITS } from "./policy.ts";

/** A value that a caller has passed. `E` is its encoded form. */
export abstract class PassedValue<E extends { readonly body: Uint8Array } = { readonly body: Uint8Array }> {
  /** The caller's object, which may have changed since it was encoded. */
  protected value: unknown;
  /** The value as it was passed, once it is encoded. */
  protected kept: E | undefined = undefined;
  /** Whether the user's code has got the value since it was last handed on, and may have changed it on purpose. */
  #isLent = false;
  #wasLent = false;
  #isUnencodable = false;
  /** Position of the last interceptor that has called `next`. */
  #position = -1;

  constructor(value: unknown) {
    this.value = value;
  }

  /** Encodes the value in the same way as `like`, or else in the way that will probably be needed. */
  protected abstract encode(like?: E): E;

  protected abstract decode(encoded: E): unknown;

  /** Whether it is a stream. Its items are encoded when they are yielded. */
  get isStream(): boolean {
    return isStream(this.value);
  }

  /** Takes the value, if that has not happened yet. Call it before waiting. */
  keep(): void {
    if (this.kept !== undefined || this.#isUnencodable || this.isStream) return;
    try {
      this.kept = this.encode();
    } catch {
      // An interceptor may still replace the value. Otherwise this fails again where the bytes are needed.
      this.#isUnencodable = true;
    }
  }

  /** Returns the value as it was passed: the caller's own object, or if that has changed, a decoded copy. */
  current(): unknown {
    const { kept } = this;
    if (kept !== undefined && !this.#isLent && !this.#isUnchanged(kept)) this.value = this.decode(kept);
    return this.value;
  }

  /**
   * Returns the value to code of the user that may change it on purpose. It is taken again at {@link takeBack}. A copy would
   * lack the methods and getters that such code may use, so a value that has any is never replaced.
   */
  lend(): unknown {
    const value = this.kept === undefined || this.#isLent || isData(this.value) ? this.current() : this.value;
    this.#isLent = this.#wasLent = true;
    return value;
  }

  /** Accepts the changes that were made since {@link lend}. */
  takeBack(): void {
    if (this.#isLent) this.forget();
    this.#isLent = false;
  }

  /** Continues with a value that an interceptor has set, and still holds. */
  replace(value: unknown): void {
    this.value = value;
    this.#isLent = this.#wasLent = true;
    this.forget();
  }

  /** Drops the bytes. */
  forget(): void {
    this.kept = undefined;
    this.#isUnencodable = false;
  }

  /** Notes that the interceptors from this position on are about to run. */
  enter(position: number): void {
    this.#position = position - 1;
  }

  /** Notes that an interceptor calls `next`. If it does so a second time, it may have held the value all along. */
  handOn(position: number): void {
    if (this.#wasLent && position <= this.#position) this.#isLent = true;
    this.#position = position;
    this.takeBack();
  }

  #isUnchanged(kept: E): boolean {
    try {
      const { body } = this.encode(kept);
      return body.length === kept.body.length && hasAt(body, 0, kept.body, body.length);
    } catch {
      return false;
    }
  }
}

/**
 * As {@link intercept}, for interceptors around a value that was passed. The value is taken before one of them waits, and
 * again when one that has read it calls `next`.
 *
 * @param options `passedOf` returns the value of an invocation. `first` is the position of the first interceptor, if others
 * run around these.
 */
export function interceptPassed(
  interceptors: readonly Interceptor[],
  handler: Handler,
  { passedOf, first = 0 }: {
    readonly passedOf: (invocation: Invocation) => PassedValue;
    readonly first?: number;
  },
): Handler {
  const before = (position: number): Interceptor => (next) => (invocation) => {
    const passed = passedOf(invocation);
    if (position === first) passed.enter(first);
    else passed.handOn(position - 1);
    const result = next(invocation);
    if (isPromise(result)) passed.keep();
    return result;
  };
  return intercept(
    [before(first), ...interceptors.flatMap((one, at) => [one, before(first + at + 1)])],
    handler,
  );
}

/** Whether a value has nothing that a codec leaves out: no instance of the user's classes, no `toJSON` and no getter. */
function isData(value: unknown, depth = 0): boolean {
  if (typeof value !== "object" || value === null) return true;
  const prototype = Object.getPrototypeOf(value);
  if (prototype === Uint8Array.prototype) return true;
  if (value instanceof Date) return Object.getPrototypeOf(prototype) === Object.prototype;
  if (depth > LIMITS.maxDepth) return false;
  if (prototype === Map.prototype || prototype === Set.prototype) {
    return isData([...value as Set<unknown>], depth + 1);
  }
  if (prototype === Array.prototype) return (value as unknown[]).every((item) => isData(item, depth + 1));
  return prototype === Object.prototype && Reflect.ownKeys(value).every((key) => {
    const { enumerable, get, value: part } = Object.getOwnPropertyDescriptor(value, key)!;
    return typeof key === "string" && key !== "toJSON" && enumerable && get === undefined &&
      isData(part, depth + 1);
  });
}

/** Copies options that are read after a wait. An instance of a class stays as it is, as a copy would lack its getters. */
export function takeOptions<T>(options: T): T {
  return typeof options === "object" && options !== null &&
      Object.getPrototypeOf(options) === Object.prototype
    ? { ...options }
    : options;
}
