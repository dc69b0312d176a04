/**
 * What stands in for a process in the package's build for the edge, so that a service file bundles as it is. See
 * `tools/build/edge.ts`.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { System } from "../../runtime/system/platform.ts";
import { createSystem } from "./mod.ts";

/** For `system()`. */
export const assembler = { system: (): Promise<System> => Promise.resolve(createSystem()) };

/** For `createService` and `run`. */
export class ServiceCore {
  constructor() {
    throw needsProcess("createService and run", 'export default edge(YourService), from "@muon/muon/edge"');
  }
}

/** For `connect`. */
export function connectMesh(): Promise<never> {
  return Promise.reject(needsProcess("connect", "call through the context of a handler"));
}

function needsProcess(what: string, instead: string): MuonError {
  return new MuonError(
    "unimplemented",
    `This is muon's build for the edge, which lacks ${what}: ${instead}`,
    {
      id: "muon.platform",
      notProcessed: true,
    },
  );
}
