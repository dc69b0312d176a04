/**
 * Finds the stored access rules that have no effect.
 *
 * @module
 */

import { authenticatorWithRules } from "../../os/auth/authenticator.ts";
import { AUTH_BUCKET } from "../../os/auth/layout.ts";
import { ruleProblem, scopeProblem } from "../../os/auth/rule_check.ts";
import { matches, parseRule, type Rule } from "../../os/auth/rules.ts";
import { stores } from "../../os/kv/stores.ts";
import type { ServiceRecord } from "../../plugin.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { openAuthenticator } from "../../web/access/tokens.ts";
import { existingDefaultFile } from "../inspect/backlog.ts";
import { readResourceUsage } from "../inspect/resources.ts";
import type { Finding, MeshSnapshot } from "./findings.ts";

/** Compares the stored access rules with the running services, and returns a finding for each rule that has no effect. */
export async function checkRules(
  { line, registered: records, records: respondingRecords, signal }: MeshSnapshot,
): Promise<readonly Finding[]> {
  // Without services, no rule can match.
  if (records.length === 0) return [];
  let rules: readonly Rule[];
  try {
    const mesh = await line.mesh();
    // Stop if the default store does not exist yet, because reading the rules would create it.
    if (
      mesh.use(stores).urlOf(AUTH_BUCKET) === "sqlite:" &&
      await existingDefaultFile(line, "kv.db") === undefined
    ) {
      return [];
    }
    rules = await openAuthenticator(mesh).rules.list();
  } catch (error) {
    signal.throwIfAborted();
    // Ignore the error if `--kv` is not set, because some runtimes have no default store.
    if (line.setting("kv") === undefined) return [];
    return [{
      ok: "warn",
      what: `the rules cannot be read: ${MuonError.from(error).detail}`,
      next: "check --kv and that its server runs",
    }];
  }
  const findings: Finding[] = [];
  const denyRules: Rule[] = [];
  for (const rule of rules) {
    const problem = problemOf(rule, records);
    if (problem !== undefined) {
      const advicePrefix = typeof rule.scope === "string" && scopeProblem(rule)
        ? ""
        : "start the service, or ";
      const advice = `${advicePrefix}correct the rule: muon call muon.auth Rule.Update id=${rule.id} …`;
      findings.push({ ok: "warn", what: `the rule "${rule.id}" matches nothing: ${problem}`, next: advice });
    } else if (rule.access === "denied") denyRules.push(rule);
  }
  const unguardedResults = await Promise.all(
    [...Map.groupBy(respondingRecords, ({ name }) => name)].map(
      async ([name, [record]]): Promise<Finding[]> => {
        const rule = denyRules.find(({ service }) => service !== "*" && matches(service, name));
        if (rule === undefined) return [];
        const { node, resources } = await readResourceUsage(line, record!, signal, [
          authenticatorWithRules.name,
        ]);
        return node === undefined ||
            resources.some((resource) => resource.name === authenticatorWithRules.name)
          ? []
          : [{
            ok: "warn",
            what: `the rule "${rule.id}" denies calls of ${name}, which has no allow() that would ask it`,
            next: "add allow() to the service; without it, only muon api --api_rules applies the rule",
          }];
      },
    ),
  );
  return [...findings, ...unguardedResults.flat()];
}

function problemOf(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
  try {
    return ruleProblem(parseRule(rule), records);
  } catch (error) {
    return MuonError.from(error).detail;
  }
}
