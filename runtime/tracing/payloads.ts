/**
 * Keeps the inputs and outputs of the latest calls, for the dashboard of `muon dev`. They are kept apart from the spans,
 * so that no tracer and no search of traces gets them.
 *
 * @module
 */

import type { OpenSpan, PayloadRecorder, PayloadTap, Recent, Span, ValueCodec } from "../model/span.ts";
import { isSecret, REDACTED } from "../system/redact.ts";
import { PayloadText } from "./payload_text.ts";

/** How many calls keep their payloads. */
const KEPT = 500;
/** Most characters of an input, and of an output. */
const LONGEST = 8_000;
const LONGEST_ACCOUNT = 200;
/** Most spans in one item of `Debug.Recent`, so that it stays below the largest message. */
const BATCH = 20;
/** A bare text has no field name that marks it as a credential, so the name of the method must tell. */
const ABOUT_LOGIN = /log_?(?:in|out)|sign_?(?:in|up|out)|auth(?!ors?\b)|session|refresh|verify/i;

interface Texts extends Readonly<Record<"input" | "output", PayloadText>> {
  account?: string;
}

/** The payloads of a process. */
export class Payloads implements PayloadRecorder {
  /** By the id of their span, the oldest first. */
  readonly #kept = new Map<string, Texts>();

  tap(codec: ValueCodec, endpoint: string): PayloadTap {
    const texts = emptyTexts();
    const hidesTexts = isSecret(endpoint) || ABOUT_LOGIN.test(endpoint);
    const shown = (value: unknown): unknown => hidesTexts && typeof value === "string" ? REDACTED : value;
    return {
      decode(bytes) {
        const value = codec.decode(bytes);
        texts.input.add(shown(value));
        return value;
      },
      encode(value) {
        texts.output.add(shown(value));
        return codec.encode(value);
      },
      keepFor: (span) => this.#keep(span, texts),
    };
  }

  add(span: OpenSpan, side: "input" | "output", value: unknown): void {
    const texts = this.#kept.get(idOf(span)) ?? emptyTexts();
    texts[side].add(value);
    this.#keep(span, texts);
  }

  addAccount(span: OpenSpan, id: string): void {
    const texts = this.#kept.get(idOf(span));
    if (texts !== undefined) texts.account = id.slice(0, LONGEST_ACCOUNT);
  }

  /** Adds the payloads to the spans in a stream of `Debug.Recent`. */
  async *addedTo(recent: AsyncIterable<Recent>): AsyncGenerator<Recent, void> {
    for await (const { spans, ...others } of recent) {
      for (let at = 0; at < spans.length; at += BATCH) {
        yield {
          calls: [],
          lines: [],
          spans: spans.slice(at, at + BATCH).map((span) => this.#withPayload(span)),
        };
      }
      yield { ...others, spans: [] };
    }
  }

  #withPayload(span: Span): Span {
    const texts = this.#kept.get(span.id ?? "");
    if (texts === undefined) return span;
    const { input, output, account } = texts;
    return {
      ...span,
      payload: { input: { ...input }, output: { ...output } },
      ...account !== undefined && { account },
    };
  }

  #keep(span: OpenSpan, texts: Texts): void {
    this.#kept.set(idOf(span), texts);
    if (this.#kept.size > KEPT) this.#kept.delete(this.#kept.keys().next().value!);
  }
}

function emptyTexts(): Texts {
  return { input: new PayloadText(LONGEST), output: new PayloadText(LONGEST) };
}

function idOf({ traceparent }: OpenSpan): string {
  return traceparent.slice(36, 52);
}
