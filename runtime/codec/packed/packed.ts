/**
 * Packed CBOR, which muon.v1 carries in place of CBOR if both sides have it. Callers and handlers get the same values and
 * errors as with CBOR. A packed message is only sent: it is made for one connection, and never stored.
 *
 * @module
 */

import { lend } from "../../util/message_buffer.ts";
import { serializable } from "../../util/serializable.ts";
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
    unpack: (message) => unpack(message, cbor),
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
    const writer = new PackedWriter(this.#cbor);
    try {
      if (this.#json === "writes") {
        const snapshot = new Snapshot(value, this.#limits.maxSent);
        const json = snapshot.toMessage();
        if (json !== undefined) return json;
        data = snapshot.toValue();
      }
      const message = encodePlain(data, writer, levelsOf(this.#cbor));
      if (message !== undefined) return this.#withinLimit(message, writer.keyBytes);
    } catch {
      // A getter threw, or a part is refused. That happens again below, where the error says which part it is.
    }
    const { maxDepth } = this.#cbor;
    return this.#cbor.encodeData(
      serializable(data, { format: "CBOR", maxDepth, known: writer.converted }),
    );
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

  /** Near the limit, only the plain CBOR tells whether a value fits. Returns that CBOR then. */
  #withinLimit(message: Uint8Array, keyBytes: number): Uint8Array {
    // The plain CBOR is no longer than this. Only a key of 65,536 bytes or more takes fewer bytes in JSON.
    const most = message.length + keyBytes + (message.length >> 15);
    return message[0] === PACKED && most > this.#limits.maxSent ? unpack(message, this.#cbor) : message;
  }
}

/** As in plain CBOR, a low `maxDepth` does not limit what is written. */
function levelsOf(cbor: CborMarshal): number {
  return Math.max(cbor.maxDepth, DEEPEST);
}

function unpack(message: Uint8Array, cbor: CborMarshal): Uint8Array {
  if (message[0] !== PACKED) return message.slice();
  const data = decodePacked(message, Infinity, levelsOf(cbor));
  return encodePlain(data) ?? cbor.encodeData(data);
}
