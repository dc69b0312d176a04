/**
 * The interface of envelopes: bodies that hold more than the input or the output.
 * Source: go-micro v5 `server/rpc_codec.go`, `client/rpc_codec.go`.
 *
 * @module
 */

/** A call that was read from its envelope. */
export interface EnvelopedCall {
  /** Endpoint, such as `Greeter.Hello`; `undefined` if the envelope does not name it. */
  readonly endpoint?: string;
  /** Id that the response must repeat, as the envelope writes it. */
  readonly id: string;
  /** The input. */
  readonly input: Uint8Array;
}

/** A response that was read from its envelope. */
export interface EnvelopedAnswer {
  /** The output; empty if there is an error. */
  readonly output: Uint8Array;
  /** The error, as in `Micro-Error`; `undefined` if the call succeeded. */
  readonly error: string | undefined;
}

/** Format of a body with more than the input or output, for the server. */
export interface Envelope {
  /** Content type of the input or output in it. */
  readonly payload: string;
  /**
   * Reads a call.
   *
   * @throws {MuonError} `invalid_argument` if the body does not have this format.
   */
  readCall(body: Uint8Array): EnvelopedCall;
  /** Writes the response to a call. If the payload is JSON, `output` must not be empty. */
  writeResult(call: EnvelopedCall, output: Uint8Array): Uint8Array;
  /** Writes the response to a failed call; `call` is `undefined` if it could not be read. */
  writeFailure(call: EnvelopedCall | undefined, error: string): Uint8Array;
}

/** An envelope of the first generation (2016 to 2018), for client and server. It names the endpoint. */
export interface RpcEnvelope extends Envelope {
  /** Content type that every version of Go Micro knows for it. */
  readonly contentType: string;
  /** Writes a call; `id` is a whole number in decimal. */
  writeCall(call: Required<EnvelopedCall>): Uint8Array;
  /**
   * Reads a response.
   *
   * @throws {MuonError} `internal` if the body does not have this format.
   */
  readAnswer(body: Uint8Array): EnvelopedAnswer;
}
