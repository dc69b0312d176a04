/**
 * Lets the middleware and a method share one read of a request's body.
 *
 * Hono's own body cache cannot do that: it has no limits, and it stores a string or a form, whereas a signature is
 * computed over the bytes. Hono also does not report that `c.req.raw` was read or replaced. Cloning every request would
 * cost more than the whole call. So `c.req` gets an accessor for `raw`, and a request is cloned only when a middleware
 * takes it from there.
 *
 * @module
 */

import type { HonoRequest } from "hono";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import { type BodyLimits, isGetOrHead, readRawBody } from "../../rest/body.ts";
import { REST_ERROR_ID, restStatusOf } from "../../rest/errors.ts";
import { tooLarge } from "../../../runtime/base/http/body.ts";

/** The getters of `c.req` that use `raw` only while they run, and do not expose it. */
const RAW_GETTERS = ["url", "method"] as const;
const BODY_READERS = ["json", "text", "arrayBuffer", "blob", "formData"] as const;

const SHARED_BODY = Symbol("muon.web.body");

type SharingRequest = HonoRequest & { [SHARED_BODY]: SharedBody };

/** The body of the request that the middleware passes on to a method. */
export class SharedBody {
  /** The error, if a middleware has tried to read a body that is too large or too slow. */
  limitError: MuonError | undefined;
  #request: Request;
  /** A clone of the request, which preserves the bytes for the method while a middleware may read the request itself. */
  #clone: Request | undefined;
  #bytes: Promise<Uint8Array> | undefined;
  /** The value of `c.req.raw` while one of Hono's own members runs. */
  #rawForHono: object | undefined;
  #isClosed = false;
  readonly #limits: BodyLimits;

  /** @param limits The limits that apply to `c.req.json()` and the other body readers. */
  constructor(request: Request, limits: BodyLimits) {
    this.#request = request;
    this.#limits = limits;
  }

  /** Returns the request that the middleware passes on, even if a middleware has redefined `raw`. */
  passedOn(request: HonoRequest): Request {
    this.#replaceRequest(this.#withRaw(this.#request, () => request.raw) as Request);
    return this.#request;
  }

  /** Whether other code has consumed the body before this object could read or clone it. */
  get isLost(): boolean {
    return (this.#bytes ?? this.#clone) === undefined && this.#request.bodyUsed;
  }

  /** Makes `c.req` read its body through this object. */
  attach(request: HonoRequest): void {
    (request as SharingRequest)[SHARED_BODY] = this;
    Object.setPrototypeOf(request, SharedBody.#prototypeFor(Object.getPrototypeOf(request)));
    Object.defineProperty(request, "raw", SharedBody.#RAW_ACCESSOR);
  }

  /**
   * Returns the bytes. Only the first call reads them.
   *
   * @throws {MuonError} If the body is too large, too slow or cut off.
   */
  read(bodyLimits: BodyLimits = this.#limits): Promise<Uint8Array> {
    if (this.#bytes !== undefined) {
      const limit = bodyLimits.limits.maxMessage;
      return this.#bytes.then((bytes) => {
        if (bytes.length > limit) throw tooLarge(bytes.length, { limit, what: "input", id: REST_ERROR_ID });
        return bytes;
      });
    }
    return this.#bytes = readRawBody(this.#unreadRequest(), bodyLimits);
  }

  /** Returns the body for a method that takes an upload. No copy is kept, so a middleware cannot read it afterwards. */
  takeStream(): ReadableStream<Uint8Array> | null {
    this.#isClosed = true;
    return this.#bytes === undefined ? this.#unreadRequest().body : this.stream();
  }

  /** Returns the request, or its clone if a middleware has read the request itself. */
  #unreadRequest(): Request {
    const request = this.#request;
    if (this.#clone !== undefined && (request.bodyUsed || request.body?.locked)) return this.#clone;
    this.#dropClone();
    return request;
  }

  /** Returns the body as a stream, which reads nothing until it is pulled. */
  stream(): ReadableStream<Uint8Array> {
    const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
      controller.enqueue(await this.read());
      controller.close();
    };
    return new ReadableStream({ pull }, { highWaterMark: 0 });
  }

  /**
   * Frees the clone when the application has responded.
   *
   * @param hasResponded Whether muon has responded. If so, the unread body is canceled, because it would block the
   *   connection.
   */
  close(hasResponded: boolean): void {
    this.#isClosed = true;
    this.#dropClone();
    // Always access `body`, because Deno closes the connection after a request whose body stream was never accessed.
    const unreadBody = this.#request.bodyUsed ? null : this.#request.body;
    if (hasResponded) unreadBody?.cancel().catch(() => {});
  }

  #exposeToMiddleware(): Request {
    const request = this.#request;
    if (this.#isClosed || this.#bytes !== undefined || isGetOrHead(request) || request.bodyUsed) {
      return request;
    }
    this.#clone ??= request.clone();
    return request;
  }

  #replaceRequest(request: Request): void {
    if (request === this.#request) return;
    this.#request = request;
    // Keep the stored bytes if the new request's body is already used: it is then only a wrapper around the request
    // that was read.
    if (request.bodyUsed) return;
    this.#dropClone();
    this.#bytes = undefined;
    this.#exposeToMiddleware();
  }

  #dropClone(): void {
    this.#clone?.body?.cancel().catch(() => {});
    this.#clone = undefined;
  }

  /** Returns the object that Hono's body readers use in place of the request. */
  #bodyReaders(): object {
    const { headers, bodyUsed } = this.#request;
    const hasOwnReader = this.#clone !== undefined &&
      BODY_READERS.some((name) => Object.hasOwn(this.#request, name));
    if ((bodyUsed || hasOwnReader) && this.#bytes === undefined) return this.#request;
    const readers: Record<string, unknown> = { headers };
    for (const name of BODY_READERS) {
      readers[name] = async (): Promise<unknown> => {
        // Access `body` so that Bun creates the stream. Otherwise a later copy of the request looks unread, and has an
        // empty body.
        void this.#request.body;
        const bytes = await this.read().catch((error) => this.#fail(error));
        return new Response(bytes as BodyInit, { headers })[name]();
      };
    }
    return readers;
  }

  #fail(error: MuonError): never {
    const status = restStatusOf(error);
    // For a body that was cut off, give the middleware the runtime's own error.
    if (status !== 408 && status !== 413) throw error.cause ?? error;
    this.limitError = error;
    // Throw an error that Hono treats as an `HTTPException`. Importing that class would make every site depend on Hono.
    const getResponse = (): Response => new Response(error.detail, { status });
    throw Object.assign(new Error(error.detail), { status, getResponse });
  }

  #withRaw(raw: object, run: () => unknown): unknown {
    const previousRaw = this.#rawForHono;
    this.#rawForHono = raw;
    try {
      return run();
    } finally {
      this.#rawForHono = previousRaw;
    }
  }

  static readonly #RAW_ACCESSOR: PropertyDescriptor = {
    get(this: SharingRequest): object {
      return this[SHARED_BODY].#rawForHono ?? this[SHARED_BODY].#exposeToMiddleware();
    },
    set(this: SharingRequest, request: Request): void {
      this[SHARED_BODY].#replaceRequest(request);
    },
  };

  /** Caches each created prototype by the prototype that it extends, because a program may have several copies of Hono. */
  static readonly #PROTOTYPES = new WeakMap<HonoRequest, object>();

  static #prototypeFor(base: HonoRequest): object {
    const cachedPrototype = SharedBody.#PROTOTYPES.get(base);
    if (cachedPrototype !== undefined) return cachedPrototype;
    const prototype = Object.create(base);
    for (const name of RAW_GETTERS) {
      Object.defineProperty(prototype, name, {
        get(this: SharingRequest): unknown {
          return this[SHARED_BODY].#withRaw(this[SHARED_BODY].#request, () => Reflect.get(base, name, this));
        },
      });
    }
    for (const name of ["header", "bytes", ...BODY_READERS] as const) {
      if (!(name in base)) continue;
      prototype[name] = function (this: SharingRequest, ...args: unknown[]): unknown {
        const body = this[SHARED_BODY];
        const raw = name === "header" ? body.#request : body.#bodyReaders();
        return body.#withRaw(raw, () => Reflect.apply(base[name], this, args));
      };
    }
    SharedBody.#PROTOTYPES.set(base, prototype);
    return prototype;
  }
}
