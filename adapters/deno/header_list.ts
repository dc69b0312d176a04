/**
 * A copy of a request's headers. On Deno, each `headers.get` is a call into the runtime, a request takes about twenty of
 * them, and `forEach` first copies and sorts all headers.
 *
 * @module
 */

import type { BareHeaders } from "../../runtime/base/http/host.ts";

/** A header as it was received. Several may have the same name. */
type Header = readonly [name: string, value: string];

/**
 * The symbol under which Deno stores the internal state of a request; `null` if this version of Deno has no such
 * symbol.
 */
let stateKey: symbol | null | undefined;

/**
 * The headers of a request of `Deno.serve`. A search in a list costs less than a `Map`, which hashes each name. The list
 * stays short, because Deno refuses a request with too many headers.
 */
export class HeaderList implements BareHeaders {
  readonly #names: string[] = [];
  readonly #values: string[] = [];

  constructor(request: Request) {
    for (const header of receivedHeadersOf(request)) {
      const name = header[0].toLowerCase();
      const existingIndex = this.#names.indexOf(name);
      if (existingIndex >= 0) this.#values[existingIndex] += `, ${header[1]}`;
      else {
        this.#names.push(name);
        this.#values.push(header[1]);
      }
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

/** Returns the headers of a request. Uses Deno's internal header list if it is available. */
function receivedHeadersOf(request: Request): readonly Header[] {
  if (stateKey === undefined) {
    stateKey = Object.getOwnPropertySymbols(request).find(({ description }) => description === "request") ??
      null;
  }
  const headerList: unknown = stateKey && Reflect.get(request, stateKey)?.headerList;
  return Array.isArray(headerList) && Array.isArray(headerList[0]) ? headerList : [...request.headers];
}
