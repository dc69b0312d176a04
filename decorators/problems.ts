/**
 * Collects the mistakes in a class or a contract, so that one error lists them all.
 *
 * @module
 */

import { isValue } from "../runtime/base/model/metadata.ts";

/** A list of mistakes. */
export class Problems {
  readonly #messages: string[] = [];

  /** Adds a mistake, unless `text` is undefined. `prefix` is put before the text, to say where the mistake is. */
  add(text: string | undefined, prefix = ""): void {
    if (text !== undefined) this.#messages.push(prefix + text);
  }

  /** Runs a check. If the check throws, adds the error's message as a mistake. */
  try(check: () => void, prefix = ""): void {
    try {
      check();
    } catch (error) {
      this.add((error as Error).message, prefix);
    }
  }

  /** @throws {TypeError} If any mistake was added. The message begins with `heading`, and lists all mistakes. */
  throwAny(heading: string): void {
    if (this.#messages.length === 0) return;
    const text = this.#messages.length === 1
      ? ` ${this.#messages[0]}`
      : this.#messages.map((line) => `\n  - ${line}`).join("");
    throw new TypeError(`${heading}:${text}`);
  }
}

/** Where a check reports its mistakes, and how its messages name the thing that it checks. */
export interface At {
  /** The label of the checked thing in messages, such as `member "get"`. */
  readonly at: string;
  /** The list to which the mistakes are added. */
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
