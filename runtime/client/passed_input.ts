/**
 * The input of a call, from the moment when it is passed until the last attempt.
 *
 * @module
 */

import { PassedValue } from "../model/passed_value.ts";
import { hold, holdForGood, release } from "../util/message_buffer.ts";
import {
  type CallEncoding,
  carries,
  carriesUnpacked,
  expectedEncoding,
  inputReaderOf,
} from "./call_encoding.ts";
import type { CallPlan } from "./client_core.ts";
import { deferErrors, encodeInput } from "./inputs.ts";

interface EncodedInput {
  readonly body: Uint8Array;
  readonly encoding: CallEncoding;
  /** Whether an attempt has got the bytes. */
  isSent: boolean;
}

/** Encodes the input once, and gives each attempt the same bytes if its connection can carry them. */
export class PassedInput extends PassedValue<EncodedInput> {
  readonly #plan: CallPlan;

  constructor(plan: CallPlan) {
    super(plan.input);
    this.#plan = plan;
    if (this.isStream) deferErrors(plan.input);
  }

  override replace(value: unknown): void {
    super.replace(value);
    if (this.isStream) deferErrors(value);
  }

  /**
   * Returns the bytes for an attempt.
   *
   * @throws {MuonError} `invalid_argument` if the codec cannot encode the input.
   */
  bytesFor(encoding: CallEncoding): Uint8Array {
    if (this.kept !== undefined && carriesUnpacked(encoding, this.kept.encoding)) {
      const body = this.#plan.client.codecs.packer!.unpack(this.kept.body);
      this.forget();
      this.kept = { body, encoding, isSent: false };
    } else if (this.kept !== undefined && !carries(encoding, this.kept.encoding)) {
      this.value = this.current();
      this.forget();
    }
    const kept = this.kept ??= this.#encode(encoding);
    // The transport of an earlier attempt may still be sending them.
    if (kept.isSent) holdForGood(kept.body);
    kept.isSent = true;
    return kept.body;
  }

  /** Returns a function that gives the input as it was sent, also after the call has forgotten it. */
  copy(): () => unknown {
    this.keep();
    const { body, encoding } = this.kept!;
    const kept = { body: new Uint8Array(body), encoding, isSent: false };
    return this.value === undefined ? () => undefined : () => this.decode(kept);
  }

  override forget(): void {
    if (this.kept !== undefined) release(this.kept.body);
    super.forget();
  }

  protected encode(like?: EncodedInput): EncodedInput {
    return this.#encode(like?.encoding ?? expectedEncoding(this.#plan));
  }

  protected decode({ body, encoding }: EncodedInput): unknown {
    // A decoded value may be a view of its bytes.
    return inputReaderOf(this.#plan, encoding).decode(new Uint8Array(body));
  }

  #encode(encoding: CallEncoding): EncodedInput {
    const body = hold(encodeInput(encoding.marshal, this.value, this.#plan.target.endpoint));
    return { body, encoding, isSent: false };
  }
}
