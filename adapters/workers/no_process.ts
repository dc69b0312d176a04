/**
 * Stubs for the parts of muon that need a process. The package's edge build uses them, so that a service file can be
 * bundled unchanged. See `tools/build/edge.ts`.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { createSystem } from "./mod.ts";

/** The edge build's replacement for the module behind `system()`. It creates the system of the edge. */
export const assembler = { system: (): Promise<System> => Promise.resolve(createSystem()) };

/** The stub behind `createService` and `run`. Its constructor always throws. */
export class ServiceCore {
  constructor() {
    throw needsProcessError(
      "createService and run",
      'export default edge(YourService), from "@muon/muon/edge"',
    );
  }
}

/** The stub behind `connect`. It always rejects. */
export function connectMesh(): Promise<never> {
  return Promise.reject(needsProcessError("connect", "call through the context of a handler"));
}

function needsProcessError(feature: string, alternative: string): MuonError {
  return new MuonError(
    "unimplemented",
    `This is muon's build for the edge, which lacks ${feature}: ${alternative}`,
    {
      id: "muon.platform",
      notProcessed: true,
    },
  );
}
