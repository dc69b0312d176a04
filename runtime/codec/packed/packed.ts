/**
 * Packed CBOR, which muon.v1 uses instead of CBOR if both sides support it. Callers and handlers get the same values
 * and errors as with CBOR. A packed message exists only in transit: it is made for one connection, and never stored.
 *
 * @module
 */

import { lend } from "../../base/util/message_buffer.ts";
import { serializable } from "../../base/util/serializable.ts";
import type { CborMarshal } from "../cbor/cbor.ts";
import { DEEPEST, encodePlain } from "../cbor/plain_writer.ts";
import type { Marshal, PackingLimits } from "../codec.ts";
import type { Packer } from "../codecs.ts";
import { JSON_OUTPUT_MARK, PACKED_MARK } from "./format.ts";
import { JsonOutput, JsonSnapshot } from "./json_output.ts";
import { decodePacked } from "./reader.ts";
import { PackedWriter } from "./writer.ts";

/** Creates the packer of a process from the process's CBOR codec. */
export function createPacker(cbor: CborMarshal): Packer {
  return {
    readsAnyJson: cbor.maxDepth >= DEEPEST,
    marshal: (plain, limits, json) => new PackedMarshal(cbor, { plain, limits, json }),
    unpack: (message) => unpack(message, cbor),
  };
}

class PackedMarshal implements Marshal {
  readonly #cbor: CborMarshal;
  /**
   * The call's codec for unpacked CBOR. It is the same object as `#cbor`, unless a schema of the call has its own
   * codec, which must be given plain CBOR.
   */
  readonly #unpackedMarshal: Marshal;
  readonly #limits: PackingLimits;
  readonly #jsonRole: "writes" | "reads" | undefined;

  constructor(
    cbor: CborMarshal,
    call: { plain: Marshal; limits: PackingLimits; json: "writes" | "reads" | undefined },
  ) {
    this.#cbor = cbor;
    this.#unpackedMarshal = call.plain;
    this.#limits = call.limits;
    this.#jsonRole = call.json;
  }

  encode(value: unknown): Uint8Array {
    if (this.#unpackedMarshal !== this.#cbor || typeof value !== "object" || value === null) {
      return this.#unpackedMarshal.encode(value);
    }
    let data: unknown = value;
    const writer = new PackedWriter(this.#cbor);
    try {
      if (this.#jsonRole === "writes") {
        const snapshot = new JsonSnapshot(value, this.#limits.maxSent);
        const json = snapshot.toMessage();
        if (json !== undefined) return json;
        data = snapshot.toValue();
      }
      const message = encodePlain(data, writer, maxWriteDepthOf(this.#cbor));
      if (message !== undefined) return this.#withinLimit(message, writer.keyBytes);
    } catch {
      // A getter threw, or a part of the value cannot be encoded. The fallback below fails in the same way, with an
      // error that names the part.
    }
    const { maxDepth } = this.#cbor;
    return this.#cbor.encodeData(
      serializable(data, { format: "CBOR", maxDepth, convertedByValue: writer.converted }),
    );
  }

  encodeToSend(value: unknown): Uint8Array {
    if (this.#unpackedMarshal === this.#cbor) return lend(this.encode(value));
    return this.#unpackedMarshal.encodeToSend?.(value) ?? this.#unpackedMarshal.encode(value);
  }

  decode(bytes: Uint8Array): unknown {
    if (bytes[0] === JSON_OUTPUT_MARK && this.#jsonRole === "reads") return new JsonOutput(bytes.subarray(1));
    if (bytes[0] !== PACKED_MARK) return this.#unpackedMarshal.decode(bytes);
    const value = decodePacked(bytes, this.#limits.maxReceived, this.#cbor.maxDepth);
    return this.#unpackedMarshal === this.#cbor
      ? value
      : this.#unpackedMarshal.decode(this.#cbor.encode(value));
  }

  /**
   * Returns the packed message if its plain CBOR is certainly within the size limit. Otherwise returns the plain CBOR,
   * whose size decides whether the value fits.
   */
  #withinLimit(message: Uint8Array, keyBytes: number): Uint8Array {
    // An upper bound on the size of the plain CBOR. Only a key of 65,536 bytes or more takes fewer bytes in JSON.
    const maxPlainSize = message.length + keyBytes + (message.length >> 15);
    return message[0] === PACKED_MARK && maxPlainSize > this.#limits.maxSent
      ? unpack(message, this.#cbor)
      : message;
  }
}

/** Returns the nesting depth that may be written. As in plain CBOR, a low `maxDepth` limits only reading. */
function maxWriteDepthOf(cbor: CborMarshal): number {
  return Math.max(cbor.maxDepth, DEEPEST);
}

function unpack(message: Uint8Array, cbor: CborMarshal): Uint8Array {
  if (message[0] !== PACKED_MARK) return message.slice();
  const data = decodePacked(message, Infinity, maxWriteDepthOf(cbor));
  return encodePlain(data) ?? cbor.encodeData(data);
}
