/**
 * Finds the stored access rules that have no effect.
 *
 * @module
 */

import { authenticatorWithRules } from "../../../os/auth/authenticator.ts";
import { AUTH_BUCKET } from "../../../os/auth/layout.ts";
import { ruleProblem, scopeProblem } from "../../../os/auth/rule_check.ts";
import { matches, parseRule, type Rule } from "../../../os/auth/rules.ts";
import { stores } from "../../../os/kv/stores.ts";
import type { ServiceRecord } from "../../../plugin.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { openAuthenticator } from "../../../web/access/tokens.ts";
import { existingDefaultFile } from "../../inspect/backlog.ts";
import { readResourceUsage } from "../../inspect/resources.ts";
import type { Finding, MeshSnapshot } from "../findings.ts";
import { quoteForShell } from "../../shell.ts";

/** Compares the stored access rules with the running services, and returns a finding for each rule that has no effect. */
export async function checkRules(
  { commandLine, registeredRecords: records, records: respondingRecords, signal }: MeshSnapshot,
): Promise<readonly Finding[]> {
  // Without services, no rule can match.
  if (records.length === 0) return [];
  let rules: readonly Rule[];
  try {
    const mesh = await commandLine.mesh();
    // Stop if the default store does not exist yet, because reading the rules would create it.
    if (
      mesh.use(stores).urlOf(AUTH_BUCKET) === "sqlite:" &&
      await existingDefaultFile(commandLine, "kv.db") === undefined
    ) {
      return [];
    }
    rules = await openAuthenticator(mesh).rules.list();
  } catch (error) {
    signal.throwIfAborted();
    // Ignore the error if `--kv` is not set, because some runtimes have no default store.
    if (commandLine.setting("kv") === undefined) return [];
    return [{
      ok: "warn",
      what: `the rules cannot be read: ${MuonError.from(error).detail}`,
      next: "check --kv and that its server runs",
    }];
  }
  const findings: Finding[] = [];
  const denyRules: Rule[] = [];
  for (const rule of rules) {
    const problemText = ruleProblemTextOf(rule, records);
    if (problemText !== undefined) {
      const advicePrefix = typeof rule.scope === "string" && scopeProblem(rule)
        ? ""
        : "start the service, or ";
      const advice = `${advicePrefix}correct the rule: muon call muon.auth Rule.Update id=${
        quoteForShell(rule.id)
      } …`;
      findings.push({
        ok: "warn",
        what: `the rule "${rule.id}" matches nothing: ${problemText}`,
        next: advice,
      });
    } else if (rule.access === "denied") denyRules.push(rule);
  }
  const unguardedFindingsPerService = await Promise.all(
    [...Map.groupBy(respondingRecords, ({ name: serviceName }) => serviceName)].map(
      async ([serviceName, [record]]): Promise<Finding[]> => {
        const rule = denyRules.find(({ service: servicePattern }) =>
          servicePattern !== "*" && matches(servicePattern, serviceName)
        );
        if (rule === undefined) return [];
        const { node, resources: resourceReports } = await readResourceUsage(commandLine, record!, signal, [
          authenticatorWithRules.name,
        ]);
        return node === undefined ||
            resourceReports.some((resource) => resource.name === authenticatorWithRules.name)
          ? []
          : [{
            ok: "warn",
            what:
              `the rule "${rule.id}" denies calls of ${serviceName}, which has no allow() that would ask it`,
            next: "add allow() to the service; without it, only muon api --api_rules applies the rule",
          }];
      },
    ),
  );
  return [...findings, ...unguardedFindingsPerService.flat()];
}

function ruleProblemTextOf(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
  try {
    return ruleProblem(parseRule(rule), records);
  } catch (error) {
    return MuonError.from(error).detail;
  }
}
