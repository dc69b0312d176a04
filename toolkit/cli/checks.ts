/**
 * The list of all checks. `muon doctor` runs them once, and the dashboard runs them repeatedly.
 *
 * @module
 */

import { checkCalls, checkDeliveries, checkMissingServices, checkSites } from "./internal/check_calls.ts";
import { checkBrokers, checkStoredEvents } from "./internal/check_events.ts";
import { checkJobs } from "./internal/check_jobs.ts";
import { checkHealth, checkNodes, checkSettings } from "./internal/check_nodes.ts";
import { checkRegistry, checkRoutes, checkVersions } from "./check_records.ts";
import { checkRules } from "./internal/check_rules.ts";
import { checkSigningKeys } from "./internal/check_signing_keys.ts";
import { checkWorkflows } from "./internal/check_workflows.ts";
import type { Finding, MeshSnapshot } from "./findings.ts";

/** A check, together with its cost, which decides how often the dashboard runs it. */
export interface Check {
  /** Runs the check, and returns its findings. */
  readonly findProblems: (snapshot: MeshSnapshot) => readonly Finding[] | Promise<readonly Finding[]>;
  /**
   * What running the check costs. `free`: it needs only the mesh snapshot. `asks`: it calls nodes or reads a store.
   * `deployed`: it queries each node about its resources or compares all routes, and its result changes with a
   * deployment.
   */
  readonly cost: "free" | "asks" | "deployed";
}

/** All checks, in the order in which their findings are shown. */
export const CHECKS: readonly Check[] = [
  { findProblems: checkRegistry, cost: "free" },
  { findProblems: checkNodes, cost: "free" },
  { findProblems: checkVersions, cost: "free" },
  { findProblems: checkRoutes, cost: "deployed" },
  { findProblems: checkMissingServices, cost: "free" },
  { findProblems: checkSites, cost: "free" },
  { findProblems: checkCalls, cost: "free" },
  { findProblems: checkDeliveries, cost: "free" },
  { findProblems: checkJobs, cost: "asks" },
  { findProblems: checkSettings, cost: "asks" },
  { findProblems: checkHealth, cost: "asks" },
  { findProblems: checkRules, cost: "deployed" },
  { findProblems: ({ registeredRecords }) => checkBrokers(registeredRecords), cost: "free" },
  { findProblems: checkSigningKeys, cost: "deployed" },
  { findProblems: checkWorkflows, cost: "asks" },
  { findProblems: checkStoredEvents, cost: "asks" },
];
