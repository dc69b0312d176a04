/**
 * Stores the inputs and outputs of the latest calls, for the dashboard of `muon dev`. They are stored separately from
 * the spans, so that no tracer and no trace search receives them.
 *
 * @module
 */

import type { OpenSpan, PayloadRecorder, PayloadTap, Recent, Span, ValueCodec } from "../base/model/span.ts";
import { isSecret, REDACTED } from "../base/log/redact.ts";
import { PayloadText } from "./internal/payload_text.ts";

/** The number of latest calls whose payloads are stored. */
const MAX_PAYLOADS = 500;
/** The maximum length of a recorded input, and of a recorded output, in characters. */
const MAX_PAYLOAD_LENGTH = 8_000;
const MAX_ACCOUNT_LENGTH = 200;
/** The maximum number of spans in one item of `Debug.Recent`, so that the item stays below the size limit of a message. */
const MAX_SPANS_PER_ITEM = 20;
/**
 * Matches the names of methods that probably handle credentials. A plain string has no field name that marks it as a
 * credential, so the method's name decides whether it is redacted.
 */
const LOGIN_METHOD_PATTERN = /log_?(?:in|out)|sign_?(?:in|up|out)|auth(?!ors?\b)|session|refresh|verify/i;

interface CallPayload extends Readonly<Record<"input" | "output", PayloadText>> {
  account?: string;
}

/** The recorded payloads of a process. */
export class Payloads implements PayloadRecorder {
  /** The payloads by the id of their span, oldest first. */
  readonly #payloadsBySpan = new Map<string, CallPayload>();
  /** The payloads of the latest failed and slow calls, which other calls do not displace. */
  readonly #retainedBySpan = new Map<string, CallPayload>();

  tap(codec: ValueCodec, endpoint: string): PayloadTap {
    const payloadTexts = emptyPayloadTexts();
    const redactsStrings = isSecret(endpoint) || LOGIN_METHOD_PATTERN.test(endpoint);
    const redactIfNeeded = (value: unknown): unknown =>
      redactsStrings && typeof value === "string" ? REDACTED : value;
    return {
      decode(bytes) {
        const value = codec.decode(bytes);
        payloadTexts.input.add(redactIfNeeded(value));
        return value;
      },
      encode(value) {
        payloadTexts.output.add(redactIfNeeded(value));
        return codec.encode(value);
      },
      keepFor: (span) => this.#store(span, payloadTexts),
    };
  }

  add(span: OpenSpan, side: "input" | "output", value: unknown): void {
    const payloadTexts = this.#payloadsBySpan.get(spanIdOf(span)) ?? emptyPayloadTexts();
    payloadTexts[side].add(value);
    this.#store(span, payloadTexts);
  }

  addAccount(span: OpenSpan, id: string): void {
    const payloadTexts = this.#payloadsBySpan.get(spanIdOf(span));
    if (payloadTexts !== undefined) payloadTexts.account = id.slice(0, MAX_ACCOUNT_LENGTH);
  }

  /** Keeps the payload of a failed or slow call until `capacity` later payloads have been retained. */
  retain({ id = "" }: Span, capacity: number): void {
    const payloadTexts = this.#payloadsBySpan.get(id);
    if (payloadTexts === undefined) return;
    this.#retainedBySpan.set(id, payloadTexts);
    if (this.#retainedBySpan.size > capacity) {
      this.#retainedBySpan.delete(this.#retainedBySpan.keys().next().value!);
    }
  }

  /** Adds the payloads to the calls and spans in a stream of `Debug.Recent`. */
  async *addedTo(recent: AsyncIterable<Recent>): AsyncGenerator<Recent, void> {
    for await (const item of recent) {
      const emptyItem: Recent = { calls: [], spans: [], lines: [] };
      for (const kind of ["calls", "spans"] as const) {
        for (let offset = 0; offset < item[kind].length; offset += MAX_SPANS_PER_ITEM) {
          const batch = item[kind].slice(offset, offset + MAX_SPANS_PER_ITEM);
          yield { ...emptyItem, [kind]: batch.map((span) => this.#withPayload(span)) };
        }
      }
      yield { ...item, calls: [], spans: [] };
    }
  }

  #withPayload(span: Span): Span {
    const { id = "" } = span;
    const payloadTexts = this.#payloadsBySpan.get(id) ?? this.#retainedBySpan.get(id);
    if (payloadTexts === undefined) return span;
    const { input, output, account } = payloadTexts;
    return {
      ...span,
      payload: { input: { ...input }, output: { ...output } },
      ...account !== undefined && { account },
    };
  }

  #store(span: OpenSpan, payloadTexts: CallPayload): void {
    this.#payloadsBySpan.set(spanIdOf(span), payloadTexts);
    if (this.#payloadsBySpan.size > MAX_PAYLOADS) {
      this.#payloadsBySpan.delete(this.#payloadsBySpan.keys().next().value!);
    }
  }
}

function emptyPayloadTexts(): CallPayload {
  return { input: new PayloadText(MAX_PAYLOAD_LENGTH), output: new PayloadText(MAX_PAYLOAD_LENGTH) };
}

function spanIdOf({ traceparent }: OpenSpan): string {
  return traceparent.slice(36, 52);
}
