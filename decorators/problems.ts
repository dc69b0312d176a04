/**
 * Collects the mistakes in a class or a contract, so that one error lists them all.
 *
 * @module
 */

import { isValue } from "../runtime/model/metadata.ts";

/** A list of mistakes. */
export class Problems {
  readonly #list: string[] = [];

  /** Adds a mistake, if there is one. `before` says where it is. */
  add(text: string | undefined, before = ""): void {
    if (text !== undefined) this.#list.push(before + text);
  }

  /** Adds the message of the error that a check throws. */
  try(check: () => void, before = ""): void {
    try {
      check();
    } catch (error) {
      this.add((error as Error).message, before);
    }
  }

  /** @throws {TypeError} If there is a mistake. Its message begins with `head`. */
  throwAny(head: string): void {
    if (this.#list.length === 0) return;
    const text = this.#list.length === 1
      ? ` ${this.#list[0]}`
      : this.#list.map((line) => `\n  - ${line}`).join("");
    throw new TypeError(`${head}:${text}`);
  }
}

/** Where the mistakes of a part go. */
export interface At {
  /** Names the part in messages: `member "get"`. */
  readonly at: string;
  /** Gets the mistakes. */
  readonly problems: Problems;
}

/** Checks that all values of some metadata are strings. */
export function checkStrings(map: object, { at, problems }: At): void {
  for (const [key, value] of Object.entries(map)) {
    if (typeof value !== "string" || !isValue(value)) {
      problems.add(`${at} must map strings to strings: "${key}" is ${JSON.stringify(value)}`);
    }
  }
}
