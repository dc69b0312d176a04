/**
 * A copy of a request's headers for fast lookups. Each `get` of a web `Headers` is a call into the runtime, and the way
 * of a request takes about twenty of them.
 *
 * @module
 */

import type { BareHeaders } from "./host.ts";

/** Headers in two lists. For the usual dozen headers, a search costs less than a `Map`, which hashes each name. */
export class HeaderList implements BareHeaders {
  readonly #names: string[] = [];
  readonly #values: string[] = [];

  /** Copies headers whose repeated values are joined already, as those of a web `Headers` are. */
  static of(headers: BareHeaders): HeaderList {
    const list = new HeaderList();
    headers.forEach((value, name) => {
      list.#names.push(name);
      list.#values.push(value);
    });
    return list;
  }

  /** Adds a header as it was received. The values of a repeated name are joined, which takes a search of all names. */
  append(name: string, value: string): void {
    const lowerName = name.toLowerCase();
    const index = this.#names.indexOf(lowerName);
    if (index >= 0) this.#values[index] += `, ${value}`;
    else {
      this.#names.push(lowerName);
      this.#values.push(value);
    }
  }

  get(name: string): string | null {
    const index = this.#names.indexOf(name.toLowerCase());
    return index < 0 ? null : this.#values[index]!;
  }

  forEach(callback: (value: string, name: string) => void): void {
    this.#names.forEach((name, index) => callback(this.#values[index]!, name));
  }
}
