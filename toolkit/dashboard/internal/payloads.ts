/**
 * Stores the inputs and outputs of calls that nodes have recorded. They outlive a node's restart, so that a call can be
 * sent again after the code is edited. A page fetches only the payload that it shows.
 *
 * @module
 */

import type { RecordedValues } from "../../../runtime/base/model/span.ts";
import { jsonText } from "../../cli/view/json.ts";
import { readJson } from "../../../runtime/base/util/json.ts";
import type { PayloadView, SpanView } from "./model.ts";
import { objectOrEmpty } from "../stats.ts";

/** The most payloads that are stored. Failed calls have their own limit, so that other calls do not displace them. */
const MAX_PAYLOADS = { ok: 1_000, failed: 500 } as const;
/**
 * The most characters of an input or an output. The limit is needed because any program can register as a node and send
 * anything.
 */
const MAX_PAYLOAD_LENGTH = 8_000;
/** The line width, in columns, for the JSON values that the page shows. */
const JSON_WIDTH = 64;

type Payload = Readonly<Record<keyof PayloadView, RecordedValues>>;

/** Stores the latest payloads by the id of their span. */
export class PayloadStore {
  readonly #payloadsByOutcome = { ok: new Map<string, Payload>(), failed: new Map<string, Payload>() };

  /** Stores a payload that a node has sent. */
  add({ id = "", status }: Pick<SpanView, "id" | "status">, payload: unknown): void {
    const { input, output } = objectOrEmpty(payload);
    const outcome = status === "ok" ? "ok" : "failed";
    const payloads = this.#payloadsByOutcome[outcome];
    payloads.set(id, { input: limitLength(input), output: limitLength(output) });
    if (payloads.size > MAX_PAYLOADS[outcome]) payloads.delete(payloads.keys().next().value!);
  }

  /** Returns a span's payload as readable JSON, or `null` if it is no longer stored. */
  of(span: string): PayloadView | null {
    const payload = this.#payloadsByOutcome.ok.get(span) ?? this.#payloadsByOutcome.failed.get(span);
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
