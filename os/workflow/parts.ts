/**
 * What the parts of a workflow's engine share.
 *
 * @module
 */

import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import type { Engine } from "./engine.ts";
import type { NamedWorkflow } from "./replay/replay.ts";
import type { Endings } from "./run/endings.ts";
import type { Gates } from "./store/gates.ts";
import type { RunStore } from "./store/run_store.ts";

/** One workflow on one node. */
export interface EngineParts {
  /** Its names and settings. */
  readonly workflow: NamedWorkflow;
  /** Its entries in the store. */
  readonly runs: RunStore;
  /** Its limit by key. */
  readonly gates: Gates;
  /** The ends of its runs on this node. */
  readonly endings: Endings;
  /** Clock, random numbers and platform. */
  readonly system: System;
  /** Adds the service and the workflow to each line. */
  readonly log: Logger;
  /** Returns a workflow of the same service, if this code has it. */
  readonly findSibling: (member: string) => Engine | undefined;
  /** Resolves after all microtasks. Virtual time stands still until then. */
  readonly nextTurn: () => Promise<void>;
}
