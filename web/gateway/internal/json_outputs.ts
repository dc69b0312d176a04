/**
 * Lets a service write the JSON of its outputs, so that the gateway need not decode and encode them.
 *
 * @module
 */

import type { CallOptions, Mesh } from "../../../mod.ts";
import { type Marshal, TAKES_JSON } from "../../../runtime/codec/codec.ts";
import { JsonOutput } from "../../../runtime/codec/packed/json_output.ts";
import { MeshCore } from "../../../runtime/mesh/mesh_core.ts";

const JSON_OUTPUT_OPTION = { [TAKES_JSON]: true } as CallOptions;
const { toJSON, toISOString } = Date.prototype;
const HAS_STANDARD_DATE_JSON = JSON.stringify(new Date(0)) === '"1970-01-01T00:00:00.000Z"';

/**
 * Returns the call option that requests outputs as ready-made JSON. Returns `undefined` if this program has replaced
 * `mesh.call` or changed `toJSON` of dates or arrays, because its code must then see the outputs.
 */
export function jsonOutputOptionFor(mesh: Pick<Mesh, "call">): CallOptions | undefined {
  const hasStandardJson = HAS_STANDARD_DATE_JSON && Date.prototype.toJSON === toJSON &&
    Date.prototype.toISOString === toISOString && !("toJSON" in Array.prototype);
  return hasStandardJson && mesh.call === MeshCore.prototype.call ? JSON_OUTPUT_OPTION : undefined;
}

/**
 * Returns the JSON of an output. Even if JSON was requested, the service may have sent a value, which is then encoded
 * here.
 */
export function jsonOfOutput(output: unknown, json: Marshal): Uint8Array {
  return output instanceof JsonOutput ? output.bytes : json.encode(output);
}
