/**
 * Holds the input of a call, from the moment the caller passes it until the last attempt.
 *
 * @module
 */

import { PassedValue } from "../../base/model/passed_value.ts";
import { holdBuffer, holdBufferForever, releaseBuffer } from "../../base/util/message_buffer.ts";
import {
  type CallEncoding,
  canSendAsIs,
  canSendUnpacked,
  expectedEncoding,
  inputReaderOf,
} from "./call_encoding.ts";
import type { CallPlan } from "./client_core.ts";
import { deferErrors, encodeInput } from "./inputs.ts";

interface EncodedInput {
  readonly body: Uint8Array;
  readonly encoding: CallEncoding;
  /** Whether the bytes have been given to an attempt. */
  isSent: boolean;
}

/** Encodes the input once, and gives each attempt the same bytes if they suit the encoding of its connection. */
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
    if (this.snapshot !== undefined && canSendUnpacked(encoding, this.snapshot.encoding)) {
      const body = this.#plan.client.codecs.packer!.unpack(this.snapshot.body);
      this.forget();
      this.snapshot = { body, encoding, isSent: false };
    } else if (this.snapshot !== undefined && !canSendAsIs(encoding, this.snapshot.encoding)) {
      this.value = this.current();
      this.forget();
    }
    const encodedInput = this.snapshot ??= this.#encode(encoding);
    // Never recycle bytes that are sent a second time, because the transport of an earlier attempt may still be sending
    // them.
    if (encodedInput.isSent) holdBufferForever(encodedInput.body);
    encodedInput.isSent = true;
    return encodedInput.body;
  }

  /**
   * Returns a function that decodes a copy of the input as it was sent. The function still works after the call has
   * released its input.
   */
  copy(): () => unknown {
    this.keep();
    const { body, encoding } = this.snapshot!;
    const encodedInput = { body: new Uint8Array(body), encoding, isSent: false };
    return this.value === undefined ? () => undefined : () => this.decode(encodedInput);
  }

  override forget(): void {
    if (this.snapshot !== undefined) releaseBuffer(this.snapshot.body);
    super.forget();
  }

  protected encode(previous?: EncodedInput): EncodedInput {
    return this.#encode(previous?.encoding ?? expectedEncoding(this.#plan));
  }

  protected decode({ body, encoding }: EncodedInput): unknown {
    // Decode a copy of the bytes, because a decoded value may share memory with the bytes that it came from.
    return inputReaderOf(this.#plan, encoding).decode(new Uint8Array(body));
  }

  #encode(encoding: CallEncoding): EncodedInput {
    const body = holdBuffer(encodeInput(encoding.marshal, this.value, this.#plan.target.endpoint));
    return { body, encoding, isSent: false };
  }
}
