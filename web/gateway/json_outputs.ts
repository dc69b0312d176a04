/**
 * Lets a service write the JSON of its outputs, so that the gateway need not decode and encode them.
 *
 * @module
 */

import type { CallOptions, Mesh } from "../../mod.ts";
import { type Marshal, TAKES_JSON } from "../../runtime/codec/codec.ts";
import { JsonOutput } from "../../runtime/codec/packed/json_output.ts";
import { MeshCore } from "../../runtime/mesh/mesh_core.ts";

const ASKING = { [TAKES_JSON]: true } as CallOptions;
const { toJSON, toISOString } = Date.prototype;
const WRITES_USUAL_DATES = JSON.stringify(new Date(0)) === '"1970-01-01T00:00:00.000Z"';

/** Returns the call option that asks for JSON, unless code of this program may see the outputs or change their JSON. */
export function askingForJson(mesh: Pick<Mesh, "call">): CallOptions | undefined {
  const writesUsualJson = WRITES_USUAL_DATES && Date.prototype.toJSON === toJSON &&
    Date.prototype.toISOString === toISOString && !("toJSON" in Array.prototype);
  return writesUsualJson && mesh.call === MeshCore.prototype.call ? ASKING : undefined;
}

/** Returns the JSON of an output of such a call. Its service may have sent JSON, or a value. */
export function jsonOfOutput(output: unknown, json: Marshal): Uint8Array {
  return output instanceof JsonOutput ? output.bytes : json.encode(output);
}
