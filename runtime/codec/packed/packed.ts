/**
 * Packed CBOR, which muon.v1 carries in place of CBOR if both sides have it. Callers and handlers get the same values and
 * errors as with CBOR. A packed message is only sent: it is made for one connection, and never stored.
 *
 * @module
 */

import { lend } from "../../util/message_buffer.ts";
import type { CborMarshal } from "../cbor/cbor.ts";
import { DEEPEST, encodePlain } from "../cbor/plain_writer.ts";
import type { Marshal, PackingLimits } from "../codec.ts";
import type { Packer } from "../codecs.ts";
import { AS_JSON, PACKED } from "./format.ts";
import { JsonOutput, Snapshot } from "./json_output.ts";
import { decodePacked } from "./reader.ts";
import { PackedWriter } from "./writer.ts";

/** Creates the packer of a process, from its marshal of CBOR. */
export function createPacker(cbor: CborMarshal): Packer {
  return {
    readsAnyJson: cbor.maxDepth >= DEEPEST,
    marshal: (plain, limits, json) => new PackedMarshal(cbor, { plain, limits, json }),
  };
}

class PackedMarshal implements Marshal {
  readonly #cbor: CborMarshal;
  /** The same, unless a schema of the call has its own codec. That codec must read and write plain CBOR. */
  readonly #plain: Marshal;
  readonly #limits: PackingLimits;
  readonly #json: "writes" | "reads" | undefined;

  constructor(
    cbor: CborMarshal,
    call: { plain: Marshal; limits: PackingLimits; json: "writes" | "reads" | undefined },
  ) {
    this.#cbor = cbor;
    this.#plain = call.plain;
    this.#limits = call.limits;
    this.#json = call.json;
  }

  encode(value: unknown): Uint8Array {
    if (this.#plain !== this.#cbor || typeof value !== "object" || value === null) {
      return this.#plain.encode(value);
    }
    let data: unknown = value;
    try {
      if (this.#json === "writes") {
        const snapshot = new Snapshot(value, this.#limits.maxSent);
        const json = snapshot.toMessage();
        if (json !== undefined) return json;
        data = snapshot.toValue();
      }
      const packed = this.#packed(data);
      if (packed !== undefined) return packed;
    } catch {
      // A getter threw. It throws again below, where the error says which one it is.
    }
    return this.#cbor.encodeOther(data);
  }

  encodeToSend(value: unknown): Uint8Array {
    if (this.#plain === this.#cbor) return lend(this.encode(value));
    return this.#plain.encodeToSend?.(value) ?? this.#plain.encode(value);
  }

  decode(bytes: Uint8Array): unknown {
    if (bytes[0] === AS_JSON && this.#json === "reads") return new JsonOutput(bytes.subarray(1));
    if (bytes[0] !== PACKED) return this.#plain.decode(bytes);
    const value = decodePacked(bytes, this.#limits.maxReceived, this.#cbor.maxDepth);
    return this.#plain === this.#cbor ? value : this.#plain.decode(this.#cbor.encode(value));
  }

  /** Returns `undefined` if the writer has given up, as it does for a value that CBOR refuses. */
  #packed(value: unknown): Uint8Array | undefined {
    const writer = new PackedWriter(this.#cbor);
    const levels = Math.max(this.#cbor.maxDepth, DEEPEST);
    const message = encodePlain(value, writer, levels);
    if (message?.[0] !== PACKED) return message;
    // The plain CBOR is no longer than this. Only a key of 65,536 bytes or more takes fewer bytes in JSON.
    if (message.length + writer.keyBytes + (message.length >> 15) <= this.#limits.maxSent) return message;
    // Near the limit, only the plain CBOR tells whether the value fits. It is made from a copy, so that no getter runs again.
    return this.#cbor.encode(decodePacked(message, Infinity, levels));
  }
}
