/**
 * A request of `Deno.serve`. Each `headers.get` on Deno is a call into the runtime, and choosing the protocol of a
 * request takes a dozen of them. So the headers are read once.
 *
 * @module
 */

import { WebRequest } from "../web/web_request.ts";

/** A header as it was received. Several may have the same name. */
type Header = readonly [name: string, value: string];

/**
 * The symbol under which Deno stores the internal state of a request; `null` if this version of Deno has no such
 * symbol.
 */
let stateKey: symbol | null | undefined;

/**
 * A request with a copy of its headers. A search in a list costs less than a `Map`, which hashes each name. The list stays
 * short, because Deno refuses a request with too many headers.
 */
export class DenoRequest extends WebRequest {
  readonly #headerNames: string[] = [];
  readonly #values: string[] = [];
  readonly #onLasting: (() => void) | undefined;

  /** @param onLasting Is called if the request may take long. */
  constructor(request: Request, onLasting?: () => void) {
    super(request);
    this.#onLasting = onLasting;
    for (const header of headerListOf(request)) {
      const name = header[0].toLowerCase();
      const existingIndex = this.#headerNames.indexOf(name);
      if (existingIndex >= 0) this.#values[existingIndex] += `, ${header[1]}`;
      else {
        this.#headerNames.push(name);
        this.#values.push(header[1]);
      }
    }
  }

  override lasts(): void {
    this.#onLasting?.();
  }

  override header(name: string): string | null {
    const index = this.#headerNames.indexOf(name.toLowerCase());
    return index < 0 ? null : this.#values[index]!;
  }

  override get(name: string): string | null {
    return this.header(name);
  }

  override forEach(callback: (value: string, name: string) => void): void {
    this.#headerNames.forEach((name, index) => callback(this.#values[index]!, name));
  }
}

/**
 * Returns the headers of a request. Uses Deno's internal header list if available, because `Headers` would copy and
 * sort that list first.
 */
function headerListOf(request: Request): readonly Header[] {
  if (stateKey === undefined) {
    stateKey = Object.getOwnPropertySymbols(request).find(({ description }) => description === "request") ??
      null;
  }
  const headerList: unknown = stateKey && Reflect.get(request, stateKey)?.headerList;
  return Array.isArray(headerList) && Array.isArray(headerList[0]) ? headerList : [...request.headers];
}
