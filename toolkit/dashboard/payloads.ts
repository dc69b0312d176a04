/**
 * Keeps the inputs and outputs that nodes have recorded. They outlive a node's restart, so that a call can be sent again
 * after an edit. A page fetches only the payload that it shows.
 *
 * @module
 */

import type { RecordedValues } from "../../runtime/model/span.ts";
import { jsonText } from "../cli/view/json.ts";
import { readJson } from "../../runtime/util/json.ts";
import type { PayloadView } from "./model.ts";
import { fields } from "./stats.ts";

/** How many payloads are kept. */
const KEPT = 1_000;
/** Most characters of an input or output. Any program can be a node, and send anything. */
const LONGEST = 8_000;
/** Columns of a value on the page. */
const WIDTH = 64;

/** The latest payloads, by the id of their span. */
export class KeptPayloads {
  readonly #kept = new Map<string, Readonly<Record<keyof PayloadView, RecordedValues>>>();

  /** Adds what a node has sent. */
  add(span: string, payload: unknown): void {
    const { input, output } = fields(payload);
    this.#kept.set(span, { input: bounded(input), output: bounded(output) });
    if (this.#kept.size > KEPT) this.#kept.delete(this.#kept.keys().next().value!);
  }

  /** Returns a payload for people; `null` if it is no longer known. */
  of(span: string): PayloadView | null {
    const payload = this.#kept.get(span);
    return payload === undefined ? null : { input: shown(payload.input), output: shown(payload.output) };
  }
}

function bounded(values: unknown): RecordedValues {
  const { text, isCut } = fields(values);
  return typeof text === "string" && text.length <= LONGEST
    ? { text, isCut: isCut === true }
    : { text: "", isCut: true };
}

function shown({ text, isCut }: RecordedValues): PayloadView["input"] {
  const values = text.split("\n").filter((line) => line !== "").map((line) => {
    try {
      return jsonText(readJson(line), WIDTH);
    } catch {
      return `${line}…`; // The line was cut.
    }
  });
  return { values, isCut };
}
