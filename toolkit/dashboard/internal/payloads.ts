/**
 * Stores the inputs and outputs of calls that nodes have recorded. They outlive a node's restart, so that a call can be
 * sent again after the code is edited. A page fetches only the payload that it shows.
 *
 * @module
 */

import type { RecordedValues } from "../../../runtime/base/model/span.ts";
import { jsonText } from "../../cli/view/json.ts";
import { readJson } from "../../../runtime/base/util/json.ts";
import type { PayloadView } from "./model.ts";
import { objectOrEmpty } from "../stats.ts";

/** The most payloads that are stored. */
const MAX_PAYLOADS = 1_000;
/**
 * The most characters of an input or an output. The limit is needed because any program can register as a node and send
 * anything.
 */
const MAX_PAYLOAD_LENGTH = 8_000;
/** The line width, in columns, for the JSON values that the page shows. */
const JSON_WIDTH = 64;

/** Stores the latest payloads by the id of their span. */
export class PayloadStore {
  readonly #payloadsBySpan = new Map<string, Readonly<Record<keyof PayloadView, RecordedValues>>>();

  /** Stores a payload that a node has sent. */
  add(span: string, payload: unknown): void {
    const { input, output } = objectOrEmpty(payload);
    this.#payloadsBySpan.set(span, { input: limitLength(input), output: limitLength(output) });
    if (this.#payloadsBySpan.size > MAX_PAYLOADS) {
      this.#payloadsBySpan.delete(this.#payloadsBySpan.keys().next().value!);
    }
  }

  /** Returns a span's payload as readable JSON, or `null` if it is no longer stored. */
  of(span: string): PayloadView | null {
    const payload = this.#payloadsBySpan.get(span);
    return payload === undefined
      ? null
      : { input: formatValues(payload.input), output: formatValues(payload.output) };
  }
}

function limitLength(values: unknown): RecordedValues {
  const { text, isCut } = objectOrEmpty(values);
  return typeof text === "string" && text.length <= MAX_PAYLOAD_LENGTH
    ? { text, isCut: isCut === true }
    : { text: "", isCut: true };
}

function formatValues({ text, isCut }: RecordedValues): PayloadView["input"] {
  const values = text.split("\n").filter((line) => line !== "").map((line) => {
    try {
      return jsonText(readJson(line), JSON_WIDTH);
    } catch {
      return `${line}…`; // The line was truncated, so it is not valid JSON.
    }
  });
  return { values, isCut };
}
