/**
 * Lets the middleware and a method share one read of a request's body.
 *
 * Hono's own cache cannot do that. It has no limits, and it keeps a text or a form, while a signature is made over the bytes.
 * Hono also does not report that `c.req.raw` was read or replaced. A clone of every request would cost more than the whole call.
 * So `c.req` gets an accessor for `raw`, and only a request that a middleware takes from there is cloned.
 *
 * @module
 */

import type { HonoRequest } from "hono";
import type { MuonError } from "../../runtime/model/errors.ts";
import { type BodyLimits, onlyReads, received } from "../../runtime/rest/body.ts";
import { ID, statusOf } from "../../runtime/rest/errors.ts";
import { bytesOf, tooLarge } from "../../runtime/util/body.ts";

/** The members of `c.req` that use `raw` before they return, and do not hand it out. */
const GETTERS = ["url", "method"] as const;
const READERS = ["json", "text", "arrayBuffer", "blob", "formData"] as const;

const BODY = Symbol("muon.web.body");

type SharingRequest = HonoRequest & { [BODY]: SharedBody };

/** The body of the request that the middleware passes on to a method. */
export class SharedBody {
  /** The error, if a middleware has tried to read a body that is too large or too slow. */
  exceeded: MuonError | undefined;
  #request: Request;
  /** Keeps the bytes for the method while a middleware may read the request itself. */
  #clone: Request | undefined;
  #bytes: Promise<Uint8Array> | undefined;
  /** What `c.req.raw` is while one of Hono's own members runs. */
  #forHono: object | undefined;
  #isClosed = false;
  readonly #limits: BodyLimits | undefined;

  /** @param limits They hold for `c.req.json()` and its siblings. */
  constructor(request: Request, limits: BodyLimits | undefined) {
    this.#request = request;
    this.#limits = limits;
  }

  /** Returns the request that the middleware passes on, also if a middleware has redefined `raw`. */
  passedOn(request: HonoRequest): Request {
    this.#replace(this.#withRaw(this.#request, () => request.raw) as Request);
    return this.#request;
  }

  /** Whether other code has consumed the body before it could be kept. */
  get isLost(): boolean {
    return (this.#bytes ?? this.#clone) === undefined && this.#request.bodyUsed;
  }

  /** Lets `c.req` read through this object. */
  attach(request: HonoRequest): void {
    (request as SharingRequest)[BODY] = this;
    Object.setPrototypeOf(request, SharedBody.#prototypeFor(Object.getPrototypeOf(request)));
    Object.defineProperty(request, "raw", SharedBody.#RAW);
  }

  /**
   * Returns the bytes. Only the first call reads them.
   *
   * @throws {MuonError} If there are limits, and the body is too large, too slow or cut off.
   */
  read(how: BodyLimits | undefined): Promise<Uint8Array> {
    if (this.#bytes !== undefined) {
      const limit = how?.limits.maxMessage ?? Infinity;
      return this.#bytes.then((bytes) => {
        if (bytes.length > limit) throw tooLarge(bytes.length, { limit, what: "input", id: ID });
        return bytes;
      });
    }
    const request = this.#request;
    const source = this.#clone !== undefined && (request.bodyUsed || request.body?.locked)
      ? this.#clone
      : request;
    if (source !== this.#clone) this.#dropClone();
    return this.#bytes = how === undefined ? bytesOf(source) : received(source, how);
  }

  /** Returns the body as a stream, which reads nothing before it is asked to. */
  stream(): ReadableStream<Uint8Array> {
    const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
      controller.enqueue(await this.read(this.#limits));
      controller.close();
    };
    return new ReadableStream({ pull }, { highWaterMark: 0 });
  }

  /**
   * Frees the clone when the application has responded.
   *
   * @param isAnswered Whether muon has responded. Unread bytes would then block the connection.
   */
  close(isAnswered: boolean): void {
    this.#isClosed = true;
    this.#dropClone();
    // Deno closes the connection after a request whose stream nobody has asked for.
    const unread = this.#request.bodyUsed ? null : this.#request.body;
    if (isAnswered) unread?.cancel().catch(() => {});
  }

  #handOut(): Request {
    const request = this.#request;
    if (this.#isClosed || this.#bytes !== undefined || onlyReads(request) || request.bodyUsed) return request;
    this.#clone ??= request.clone();
    return request;
  }

  #replace(request: Request): void {
    if (request === this.#request) return;
    this.#request = request;
    // A wrapper around the request that was read brings no other body.
    if (request.bodyUsed) return;
    this.#dropClone();
    this.#bytes = undefined;
    this.#handOut();
  }

  #dropClone(): void {
    this.#clone?.body?.cancel().catch(() => {});
    this.#clone = undefined;
  }

  /** Returns what Hono's readers take for the request. */
  #readers(): object {
    const { headers, bodyUsed } = this.#request;
    const hasOwnReader = this.#clone !== undefined &&
      READERS.some((name) => Object.hasOwn(this.#request, name));
    if ((bodyUsed || hasOwnReader) && this.#bytes === undefined) return this.#request;
    const readers: Record<string, unknown> = { headers };
    for (const name of READERS) {
      readers[name] = async (): Promise<unknown> => {
        // Unless Bun has made the stream, a later copy of the request looks unread, and has an empty body.
        void this.#request.body;
        const bytes = await this.read(this.#limits).catch((error) => this.#fail(error));
        return new Response(bytes as BodyInit, { headers })[name]();
      };
    }
    return readers;
  }

  #fail(error: MuonError): never {
    if (this.#limits === undefined) throw error;
    const status = statusOf(error);
    // The middleware gets the runtime's own error for a body that was cut off.
    if (status !== 408 && status !== 413) throw error.cause ?? error;
    this.exceeded = error;
    // Hono takes this for an `HTTPException`. Importing that class would make every site need Hono.
    const getResponse = (): Response => new Response(error.detail, { status });
    throw Object.assign(new Error(error.detail), { status, getResponse });
  }

  #withRaw(raw: object, run: () => unknown): unknown {
    const before = this.#forHono;
    this.#forHono = raw;
    try {
      return run();
    } finally {
      this.#forHono = before;
    }
  }

  static readonly #RAW: PropertyDescriptor = {
    get(this: SharingRequest): object {
      return this[BODY].#forHono ?? this[BODY].#handOut();
    },
    set(this: SharingRequest, request: Request): void {
      this[BODY].#replace(request);
    },
  };

  /** By the prototype that each extends: a program may have several copies of Hono. */
  static readonly #PROTOTYPES = new WeakMap<HonoRequest, object>();

  static #prototypeFor(base: HonoRequest): object {
    const known = SharedBody.#PROTOTYPES.get(base);
    if (known !== undefined) return known;
    const prototype = Object.create(base);
    for (const name of GETTERS) {
      Object.defineProperty(prototype, name, {
        get(this: SharingRequest): unknown {
          return this[BODY].#withRaw(this[BODY].#request, () => Reflect.get(base, name, this));
        },
      });
    }
    for (const name of ["header", "bytes", ...READERS] as const) {
      if (!(name in base)) continue;
      prototype[name] = function (this: SharingRequest, ...given: unknown[]): unknown {
        const body = this[BODY];
        const raw = name === "header" ? body.#request : body.#readers();
        return body.#withRaw(raw, () => Reflect.apply(base[name], this, given));
      };
    }
    SharedBody.#PROTOTYPES.set(base, prototype);
    return prototype;
  }
}
