/**
 * The codecs of a process, by content type.
 *
 * @module
 */

import { MuonError } from "../base/model/errors.ts";
import type { AnySchema } from "../base/schema/schema.ts";
import { type Codec, joinMarshals, type Marshal, type PackingLimits, typeOf } from "./codec.ts";

/** Encodes and decodes packed CBOR. */
export interface Packer {
  /** Whether the limit `maxDepth` allows every output that a callee writes as JSON, whose depth is not checked. */
  readonly readsAnyJson: boolean;
  /**
   * Returns the marshal for one side of a call.
   *
   * @param plain The marshal that the call would have in CBOR.
   * @param json Whether this side `writes` or `reads` outputs as JSON. @default {neither}
   */
  marshal(plain: Marshal, limits: PackingLimits, json?: "writes" | "reads"): Marshal;
  /** Returns the plain CBOR of a message that this process has written, in other memory. No getter runs again. */
  unpack(message: Uint8Array): Uint8Array;
}

/**
 * Finds codecs by content type.
 *
 * Case and parameters are ignored (RFC 9110 §8.3.1): `application/json; charset=utf-8` is `application/json`. There is
 * no codec for a `charset` other than UTF-8.
 *
 * @example
 * ```ts
 * const codecs = new Codecs([json(), cbor(), raw()]);
 * codecs.find("application/json; charset=utf-8")?.encode({ name: "John" });
 * ```
 */
export class Codecs {
  /** Set if this process can pack CBOR. */
  readonly packer: Packer | undefined;
  readonly #marshals = new Map<string, Marshal>();

  /**
   * @param codecs The codecs, in the order in which errors list them.
   * @throws {TypeError} If a codec or its content type is invalid, or two codecs have the same content type.
   */
  constructor(codecs: Iterable<Codec>, packer?: Packer) {
    this.packer = packer;
    for (const codec of codecs) {
      if (typeof codec.contentType !== "string" || typeof codec.bind !== "function") {
        throw new TypeError("A codec must be an object with a contentType and the method bind");
      }
      const { contentType } = codec;
      if (essence(contentType) !== contentType || !contentType.includes("/")) {
        throw new TypeError(
          `Codec's content type must be lower-case, as "application/json", without parameters: ` +
            `current value is ${JSON.stringify(contentType)}`,
        );
      }
      if (this.#marshals.has(contentType)) {
        throw new TypeError(`Content type "${contentType}" has two codecs: leave one out`);
      }
      this.#marshals.set(contentType, codec.bind());
    }
  }

  /** The known content types. */
  get contentTypes(): readonly string[] {
    return [...this.#marshals.keys()];
  }

  /**
   * Returns the encoder and decoder for a content type; `undefined` if there is no codec for it.
   *
   * @param contentType Value of a `Content-Type` header.
   * @param schema Schema of the values. If it has its own codec, that one is used.
   */
  find(contentType: string, schema?: AnySchema): Marshal | undefined {
    const plain = this.#marshals.get(contentType) ?? this.#marshals.get(essence(contentType));
    return plain &&
      (typeOf(schema)?.marshal(essence(contentType), plain) ??
        (schema && plain.forSchema?.(schema)) ??
        plain);
  }

  /** As {@link Codecs.find}, for one side of a call: it decodes values of one schema and encodes values of another. */
  between(
    contentType: string,
    { reads, writes }: {
      readonly reads: AnySchema | undefined;
      readonly writes: AnySchema | undefined;
    },
  ): Marshal | undefined {
    const reader = this.find(contentType, reads);
    return reader && joinMarshals(reader, this.find(contentType, writes)!);
  }

  /** Returns the error for a content type without a codec: `invalid_argument`, with the list of known types. */
  unknown(contentType: string): MuonError {
    const known = this.contentTypes.join(", ") || "none";
    return new MuonError(
      "invalid_argument",
      contentType === ""
        ? `the content type is missing: this side accepts ${known}`
        : `unsupported content type ${JSON.stringify(contentType.slice(0, 200))}: this side accepts ${known}`,
      { id: "muon.codec", notProcessed: true },
    );
  }
}

/** Returns a content type in lower case and without parameters; an empty string if its charset is not UTF-8. */
function essence(contentType: string): string {
  const end = contentType.indexOf(";");
  if (end < 0) return contentType.trim().toLowerCase();
  const charset = /;\s*charset\s*=\s*"?([^";\s]*)/i.exec(contentType)?.[1];
  if (charset !== undefined && !/^utf-?8$/i.test(charset)) return "";
  return contentType.slice(0, end).trim().toLowerCase();
}
