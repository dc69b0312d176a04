/**
 * muon's error class, and helpers for thrown values.
 *
 * @module
 */

import { declaredOf } from "./declared_detail.ts";
import type { ErrorReason } from "./error_reason.ts";
import { Metadata } from "./metadata.ts";
import { codeOf, type Status, STATUSES } from "./status.ts";

export { codeOf, type Status, STATUSES, statusOf } from "./status.ts";

/** Machine-readable information about an error. */
export interface ErrorDetail {
  /** Name of the type, such as `google.rpc.RetryInfo` or a name of your own. */
  readonly type: string;
  /** Any JSON value, a generated protobuf message, or the bytes of one. */
  readonly value: unknown;
}

/** A failed attempt of a call. */
export interface Attempt {
  /** Id of the node that was called. */
  readonly node: string;
  /** Address of the node, `host:port`. */
  readonly address: string;
  /** Why it failed. */
  readonly error: string;
}

/** Where a failure happened. */
export interface Where {
  /** Name of the service that was called. */
  readonly service?: string;
  /** Endpoint that was called, such as `Greeter.Hello`. */
  readonly endpoint?: string;
  /** Id of the node that responded, or that the client last tried to connect to. */
  readonly node?: string;
  /** Address of that node, `host:port`. */
  readonly address?: string;
  /** Earlier failed attempts of the same call, oldest first. */
  readonly attempts?: readonly Attempt[];
}

/** Options of {@link MuonError}. */
export interface MuonErrorOptions {
  /** Source of the error: a service's name, or a part of muon such as `muon.client`. @default {"muon"} */
  readonly id?: string;
  /** Go Micro's code. @default {codeOf(status)} */
  readonly code?: number;
  /** Machine-readable information. */
  readonly details?: readonly ErrorDetail[];
  /** Where it happened. */
  readonly where?: Where;
  /**
   * Whether the handler certainly did not run. A retry is then safe, even if the endpoint is not idempotent.
   *
   * @default {false}
   */
  readonly notProcessed?: boolean;
  /** Whether the called node sent this error itself, which shows that the node is running. @default {false} */
  readonly answered?: boolean;
  /** The original error. It is never sent to other processes. */
  readonly cause?: unknown;
}

const BRAND = Symbol.for("muon.MuonError");
/** Maximum number of attempts in a message; `where` has all of them. */
const ATTEMPTS_SHOWN = 4;

/**
 * Error of a call, of publishing an event, or of a part of muon.
 *
 * `message` is for people: it has the status, the detail and where the error happened. `detail` is the text alone.
 * Programs should read `status` or `code`. `instanceof` also works for errors of another copy of muon in the same
 * process.
 *
 * @example
 * ```ts
 * throw new MuonError("not_found", "no user 42", { id: "users" });
 * ```
 */
export class MuonError extends Error {
  /** `MuonError`. */
  override readonly name = "MuonError";
  /** Source of the error: a service's name, or a part of muon such as `muon.client`. */
  readonly id: string;
  /** Status, one of gRPC's sixteen. */
  readonly status: Status;
  /** Go Micro's code. */
  readonly code: number;
  /** Description of the error, without status and place. */
  readonly detail: string;
  /** Machine-readable information, if there is any. */
  readonly details: readonly ErrorDetail[] | undefined;
  /** Where it happened. */
  readonly where: Where;
  /** Whether the handler certainly did not run. A retry is then safe, even if the endpoint is not idempotent. */
  readonly notProcessed: boolean;
  /** Whether the called node sent this error itself. `false`: this process created it. */
  readonly answered: boolean;
  /** Response headers of the failed call, which its handler set with `ctx.setHeader`. Not logged or passed on. */
  declare readonly header: Metadata;
  /** Trailers of the failed call, which its handler set with `ctx.setTrailer`. Not logged or passed on. */
  declare readonly trailer: Metadata;

  /**
   * Creates an error.
   *
   * @param status Status of the error.
   * @param detail Description for people.
   * @param options Source, place, code and cause.
   * @throws {TypeError} If the status is not one of {@link STATUSES}.
   */
  constructor(status: Status, detail: string, options: MuonErrorOptions = {}) {
    if (!STATUSES.includes(status)) throw noStatus(status);
    const where = options.where ?? {};
    super(
      `[${status}] ${detail}${describe(where, `[${status}] ${detail}`)}`,
      options.cause === undefined ? undefined : { cause: options.cause },
    );
    this.id = options.id ?? "muon";
    this.status = status;
    this.code = options.code ?? codeOf(status);
    this.detail = detail;
    this.details = options.details;
    this.where = where;
    this.notProcessed = options.notProcessed ?? false;
    this.answered = options.answered ?? false;
    Object.defineProperty(this, BRAND, { value: true });
    // `type` and `data`, which `safe` and `isDeclared` make known to the compiler.
    if (options.details !== undefined) Object.assign(this, declaredOf(options));
  }

  static {
    // A bundler may rename the class. Node would then print the new name in front of the message.
    Object.defineProperty(this, "name", { value: "MuonError" });
    setMetadata(this.prototype, { header: Metadata.EMPTY, trailer: Metadata.EMPTY });
  }

  /** Whether a value is a MuonError, from this or another copy of muon. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (this !== MuonError) return Function.prototype[Symbol.hasInstance].call(this, value);
    try {
      return typeof value === "object" && value !== null && BRAND in value;
    } catch {
      return false; // A revoked proxy, for example.
    }
  }

  /**
   * Converts any thrown value to a MuonError. A MuonError is returned unchanged, except that missing fields of `where`
   * are added. An AbortError becomes `canceled`, a TimeoutError `deadline_exceeded`, and anything else `internal`. The
   * detail is the message of the thrown value, and the cause is the value itself. Never throws.
   *
   * @example
   * ```ts
   * MuonError.from(new Error("no disk")).status; // "internal"
   * ```
   */
  static from(thrown: unknown, options: MuonErrorOptions & { readonly status?: Status } = {}): MuonError {
    if (thrown instanceof MuonError && isWhole(thrown)) {
      return options.where === undefined ? thrown : thrown.at(options.where);
    }
    const error = isError(thrown);
    const name = error ? fieldOf(thrown, "name") : undefined;
    const status = options.status ??
      (name === "AbortError" ? "canceled" : name === "TimeoutError" ? "deadline_exceeded" : "internal");
    const detail = error || typeof thrown === "string" ? messageOf(thrown) : `thrown: ${textOf(thrown)}`;
    return new MuonError(status, detail, { ...options, cause: thrown });
  }

  /** Returns a copy with more information about where the error happened. Existing fields of `where` are kept. */
  at(where: Where): MuonError {
    const copy = new MuonError(this.status, this.detail, {
      id: this.id,
      code: this.code,
      where: { ...where, ...this.where },
      notProcessed: this.notProcessed,
      answered: this.answered,
      cause: this.cause,
      ...(this.details === undefined ? {} : { details: this.details }),
    });
    if (Object.hasOwn(this, "header")) setMetadata(copy, this);
    stackFrom(copy, () => this.stack?.replace(this.message, () => copy.message));
    const { reason, isOfCall } = originOf(this);
    return withOrigin(copy, { reason, isOfCall });
  }

  /** Returns Go Micro's JSON form of an error, plus `details`. Stack and cause are not included. */
  toJSON(): { id: string; code: number; detail: string; status: string; details?: readonly ErrorDetail[] } {
    return {
      id: this.id,
      code: this.code,
      detail: this.detail,
      status: this.status,
      ...(this.details === undefined ? {} : { details: this.details }),
    };
  }
}

/** Metadata of a response. */
export interface ResponseMetadata {
  /** Metadata that comes before the output. */
  readonly header: Metadata;
  /** Metadata that comes after the output. */
  readonly trailer: Metadata;
}

/** Returns an error with the headers and trailers of its call. The given error is not changed: calls may share it. */
export function withMetadata(
  error: MuonError,
  { header = error.header, trailer = error.trailer }: {
    readonly header?: Metadata | undefined;
    readonly trailer?: Metadata | undefined;
  },
): MuonError {
  if (header === error.header && trailer === error.trailer) return error;
  return setMetadata(error.at({}), { header, trailer });
}

/** The properties are not enumerable, so that logs do not show them: metadata may contain secrets. */
function setMetadata(error: MuonError, { header, trailer }: ResponseMetadata): MuonError {
  return Object.defineProperties(error, {
    header: { value: header, configurable: true },
    trailer: { value: trailer, configurable: true },
  });
}

/** Builds the stack only when it is read: building it is expensive, and few stacks are read. */
function stackFrom(error: MuonError, write: () => string | undefined): void {
  const set = (value: unknown): void => {
    Object.defineProperty(error, "stack", { value, writable: true, configurable: true });
  };
  Object.defineProperty(error, "stack", {
    configurable: true,
    get(): string | undefined {
      const stack = write();
      set(stack);
      return stack;
    },
    set,
  });
}

/** What muon knows about an error besides its public fields. Comparisons, JSON and logs of the error leave it out. */
export interface ErrorOrigin {
  /** Why muon has created the error. It is the only part that is sent to other processes. */
  readonly reason?: ErrorReason | undefined;
  /** The error comes from a call or publication by this process, and no handler has created it. */
  readonly isOfCall?: boolean | undefined;
  /** The name of the value that a schema has refused, such as `input of Greeter.Hello`. */
  readonly refusedValue?: string;
  /** The field of a request that cannot be converted into the method's input. */
  readonly issue?: { readonly path: string; readonly message: string };
  /** Repeating the operation within the same request is useless, for example at a limit of the platform. */
  readonly isFinal?: boolean;
  /** Its cause is in the log already. A host reports the error a second time if it cuts off a response. */
  readonly isLogged?: boolean;
}

/** Any error may have the field, also a `TypeError`. Its name lets other copies of muon read it. */
interface HasOrigin {
  readonly muonOrigin?: ErrorOrigin;
}

const UNKNOWN_ORIGIN: ErrorOrigin = {};

/** Returns what muon knows about a thrown value. Never throws. */
export function originOf(thrown: unknown): ErrorOrigin {
  try {
    return (thrown as HasOrigin | undefined)?.muonOrigin ?? UNKNOWN_ORIGIN;
  } catch {
    return UNKNOWN_ORIGIN; // A revoked proxy, for example.
  }
}

/** Adds to what muon knows about an error, and returns the same error. A frozen error stays as it is. */
export function withOrigin<E extends Error>(error: E, origin: ErrorOrigin): E {
  Reflect.defineProperty(error, "muonOrigin", {
    value: { ...originOf(error), ...origin },
    configurable: true,
  });
  return error;
}

/**
 * Returns the error for a value that the program itself has computed. A refusal of such a value is `internal`, because
 * `invalid_argument` would blame the program's caller, and show it the names of tables and keys.
 */
export function asProgramsFault(error: unknown): unknown {
  if (!(error instanceof MuonError) || error.status !== "invalid_argument") return error;
  const { detail, id, details, cause } = error;
  return new MuonError("internal", detail, { id, details, ...cause !== undefined && { cause } });
}

/** Marks the error of a call or publication by this process, to distinguish it from an error that a handler creates. */
export function ofCall(error: MuonError): MuonError {
  return withOrigin(error, { isOfCall: true });
}

/** Whether a thrown value is the error of a call or publication by this process. */
export function isOfCall(thrown: unknown): thrown is MuonError {
  return originOf(thrown).isOfCall === true;
}

/** A received reason may be passed on, also in a header. */
const REASON_NAME = /^[a-z_]{1,64}$/;

/** Gives a new error a reason, if there is one. */
export function withReason<E extends Error>(error: E, reason: ErrorReason | undefined): E {
  return reason === undefined ? error : withOrigin(error, { reason });
}

/** Gives a new error the reason that a peer has sent. A later release may know more reasons: these match no decision. */
export function withReceivedReason<E extends Error>(error: E, sent: unknown): E {
  return typeof sent === "string" && REASON_NAME.test(sent) ? withReason(error, sent as ErrorReason) : error;
}

/** Returns the reason of a thrown value, to decide by it, to copy it or to send it. */
export function errorReason(thrown: unknown): ErrorReason | undefined {
  return originOf(thrown).reason;
}

/**
 * Sources of errors whose code 404 means that a process does not serve the service. `muon.server` and `muon.host` are
 * parts of the called process. `muon.http` and `muon.mucp` are parts of the caller, for a called process without muon.
 */
const STRANGERS: readonly string[] = ["muon.server", "muon.host", "muon.http", "muon.mucp"];

/**
 * Whether the called process does not serve the service at all, like HTTP's status 421. This happens when a node is
 * gone and another program uses its port. An unknown endpoint of a known service does not count.
 */
export function isMisdirected({ status, notProcessed, id, code }: MuonError): boolean {
  if (status !== "unimplemented" || !notProcessed) return false;
  // If a WebSocket cannot be opened, the platform does not report the HTTP status.
  return id === "muon.platform" || (code === 404 && STRANGERS.includes(id));
}

/**
 * Whether a call failed before its handler ran, for a reason that may not apply to another node: the node is
 * unreachable, is stopping, has too many calls, or now serves another service.
 */
export function isRefused(error: MuonError): boolean {
  if (isMisdirected(error)) return true;
  const { status, notProcessed, answered } = error;
  return notProcessed && (status === "unavailable" || (status === "resource_exhausted" && answered));
}

/**
 * Converts any value to text. Never throws, even if the value is an object that cannot be converted to a string.
 *
 * @example
 * ```ts
 * textOf(Object.create(null)); // "[object]"
 * ```
 */
export function textOf(value: unknown): string {
  try {
    return String(value);
  } catch {
    return `[${typeof value}]`;
  }
}

/**
 * Formats a value for "current value is …" in error messages. Strings are quoted, so that `"5"` differs from 5. Classes
 * and functions are shown by name.
 *
 * @example
 * ```ts
 * valueText("5"); // '"5"'
 * ```
 */
export function valueText(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "function") return `the function ${value.name || "without a name"}`;
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" && value !== null ? "an object" : textOf(value);
}

/**
 * Whether a value is an error, also one of another realm: Jest and `node:vm` have their own `Error` class. Never
 * throws.
 */
export function isError(value: unknown): value is Error {
  try {
    // deno-lint-ignore muon/realms
    return value instanceof Error || /^\[object (Error|DOMException)\]$/.test(OBJECT_TAG.call(value));
  } catch {
    return false;
  }
}

/**
 * Returns the message of an error, or its name if the message is empty. Any other value is converted to text. Never
 * throws.
 *
 * @example
 * ```ts
 * messageOf(new Error("no disk")); // "no disk"
 * ```
 */
export function messageOf(thrown: unknown): string {
  if (!isError(thrown)) return textOf(thrown);
  return textOf(fieldOf(thrown, "message") || fieldOf(thrown, "name"));
}

const OBJECT_TAG = Object.prototype.toString;

/** Reads a field; returns `undefined` if its getter throws. */
function fieldOf(value: object, name: string): unknown {
  try {
    return (value as Record<string, unknown>)[name];
  } catch {
    return undefined;
  }
}

/** Whether the fields of an error are still valid: user code may have overwritten them. */
function isWhole(error: MuonError): boolean {
  try {
    const { status, detail, id, code, details, where } = error;
    return STATUSES.includes(status) && typeof detail === "string" && typeof id === "string" &&
      typeof code === "number" && (details === undefined || Array.isArray(details)) &&
      typeof where === "object" && where !== null;
  } catch {
    return false;
  }
}

function noStatus(status: unknown): TypeError {
  return new TypeError(
    `Status of a MuonError must be one of ${STATUSES.join(", ")}: current value is ${textOf(status)}`,
  );
}

/** @param said Status and detail of the error itself. */
function describe(where: Where, said: string): string {
  const parts: string[] = [];
  if (where.service !== undefined) {
    parts.push(`calling ${where.service}${where.endpoint === undefined ? "" : ` ${where.endpoint}`}`);
  }
  if (where.node !== undefined) {
    parts.push(`on node ${placeOf(where.node, where.address)}`);
  }
  const { attempts = [] } = where;
  for (const [index, attempt] of attempts.slice(0, ATTEMPTS_SHOWN).entries()) {
    const error = attempt.error === said ? "the same" : attempt.error;
    parts.push(`attempt ${index + 1} on ${placeOf(attempt.node, attempt.address)}: ${error}`);
  }
  if (attempts.length > ATTEMPTS_SHOWN) parts.push(`${attempts.length - ATTEMPTS_SHOWN} more attempts`);
  return parts.length === 0 ? "" : ` (${parts.join("; ")})`;
}

/** The id of a node that was called by its address is that address. */
function placeOf(node: string, address: string | undefined): string {
  return address === undefined || address === node ? node : `${node} at ${address}`;
}
