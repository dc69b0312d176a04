/**
 * The reasons that distinguish muon's own errors when their status is not specific enough. Code must never inspect the
 * message of such an error: it calls `errorReason` of `errors.ts` instead.
 *
 * A reason goes together with the message: a copy of an error keeps the reason only if it keeps the message. Users do
 * not see reasons, and transports send them only within the mesh.
 *
 * @module
 */

/** Why muon has created an error. Other releases read these names from the wire, so they cannot change. */
export type ErrorReason =
  /** An input of a known size exceeds `maxMessage`. */
  | "input_too_large"
  /** An output exceeds `maxMessage`. */
  | "output_too_large"
  /** A message of a Connect stream, in either direction, exceeds `maxMessage`. */
  | "envelope_too_large"
  /** Any other body exceeds `maxMessage`, or an input that was not read to its end does. */
  | "body_too_large"
  /** Metadata has too many bytes or entries. */
  | "metadata_too_large"
  /** A string is not valid as the key of a store entry or a lock. */
  | "invalid_key"
  /** The codec cannot encode an input or an event. */
  | "unencodable"
  /** The server of a store, broker or registry is full. The error message contains the server's address. */
  | "engine_full"
  /** A limit with the option `by` has refused a call, because the calls with the same key have used up their quota. */
  | "limit_of_key"
  /** A handler has failed because it could not reach another service. */
  | "dependency_unavailable"
  /** A handler has failed because a call that it made has failed in another way. */
  | "inner_call_failed"
  /** A call that a handler has made has failed with `outcome_unknown`. */
  | "inner_outcome_unknown"
  /** An earlier call with the same idempotency key may have taken effect, and its response is not known. */
  | "outcome_unknown"
  /** The peer has reset a gRPC stream without a status, as a proxy does when its server crashes. */
  | "stream_reset"
  /** A run has ended, so it takes no signal, and cannot be canceled or resumed. */
  | "run_ended"
  /** A run has refused an ask, because it does not wait for that signal. */
  | "run_not_waiting"
  /** muon has raised the error, although its `id` does not say so, and no other reason applies. */
  | "refused"
  /** The message of an internal error was replaced with a generic one, for a caller from outside the mesh. */
  | "hidden"
  /** A program behind the sidecar has sent a 404 that does not say whether a handler has run. */
  | "plain_not_found"
  /** Another program is already listening on the address. */
  | "address_in_use"
  /** No server responded while the process was starting. */
  | "server_down"
  /** The node refuses a call because it is shutting down. */
  | "stopping"
  /** The service that reads an endless stream has stopped. */
  | "reader_stopped"
  /** A server no longer has the changes since the version that a watch asks for. */
  | "version_too_old"
  /** The command line has a flag that does not exist. */
  | "unknown_flag";
