/** Prints the result of `muon check` as text. */
import type { Io } from "../command.ts";
import { sanitize, styleOf } from "../view/style.ts";
import type { Comparison, VersionPair } from "./version_pairs.ts";
import { type BreakingChangeFinding, warningsOf } from "./breaking_changes.ts";
import { quoteForShell } from "../../shell.ts";

/** Returns advice on how to make a breaking change safely. */
function adviceFor({ data: dataChange }: BreakingChangeFinding): string {
  if (dataChange === undefined) {
    return "keep what callers use, or run both versions until they have moved: docs/guides/versions.md";
  }
  if (dataChange.kind === "workflow") {
    return dataChange.effect === "unreadable"
      ? "old runs get their stored values without a new default: keep the old form in the type, as optional or a union"
      : "keep the workflow, its version, its signals and perAccount until muon workflows shows no run that needs them";
  }
  if (dataChange.effect === "unreadable") {
    const consequence = dataChange.kind === "topic"
      ? "waiting events would become dead letters"
      : "reads of stored values would fail";
    return `${consequence}: let the schema take the old form too, with a default or a union`;
  }
  return dataChange.kind === "topic"
    ? "keep the old subscription until muon events shows nothing in its queue or for later"
    : "keep the old name, or declare both names until you have copied the values";
}

/** Returns the heading of a pair of versions, such as `orders 1.0.0 → 2.0.0`. */
export function titleOf({ before: oldDescription, after: newDescription }: VersionPair): string {
  return `${sanitize(newDescription.name)} ${sanitize(oldDescription.version)} → ${
    sanitize(newDescription.version)
  }`;
}

/** Prints the findings and warnings of each pair of versions, and then the advice on standard error. */
export function printReport(
  io: Io,
  { versionPairs, unpairedServices, findings, accepted: acceptedNames, against: baselinePath }:
    & Omit<Comparison, "checkedServices">
    & {
      readonly against: string | undefined;
      readonly findings: readonly BreakingChangeFinding[];
      readonly accepted: readonly string[];
    },
): void {
  const { green, red, yellow, dim } = styleOf(io);
  const noComparisonReason = baselinePath === undefined
    ? "no other version is running"
    : `it is not in ${baselinePath}`;
  for (const { name, version } of unpairedServices) {
    io.out(
      `${yellow("!")} ${sanitize(name)} ${sanitize(version)}: nothing to compare, ${noComparisonReason}\n`,
    );
  }
  for (const { before: oldDescription, after: newDescription } of versionPairs) {
    const title = titleOf({ before: oldDescription, after: newDescription });
    const pairFindings = findings.filter(({ service: serviceName, versions: [oldVersion, newVersion] }) =>
      serviceName === newDescription.name && oldVersion === oldDescription.version &&
      newVersion === newDescription.version
    );
    if (pairFindings.length === 0) io.out(`${green("✓")} ${title}: breaks no caller\n`);
    else io.out(`${red("✗")} ${title}\n`);
    for (const { endpoint, data: dataChange, what: changeDescription, callers } of pairFindings) {
      const callersText = callers.length === 0 ? "" : dim(`  called by ${sanitize(callers.join(", "))}`);
      io.out(
        `    ${sanitize(endpoint)}${dataChange === undefined ? "" : ":"} ${
          sanitize(changeDescription)
        }${callersText}\n`,
      );
    }
    for (const warning of warningsOf({ before: oldDescription, after: newDescription }, acceptedNames)) {
      io.out(`    ${yellow("!")} ${sanitize(warning)}\n`);
    }
  }
  for (const advice of new Set(findings.map(adviceFor))) io.err(`    → ${advice}\n`);
  if (baselinePath !== undefined && findings.length > 0) {
    io.err(`    → if you intend these changes, replace --against with --save once\n`);
  }
  const changedDataNames = new Set(findings.flatMap(({ data: dataChange }) => dataChange?.name ?? []));
  if (changedDataNames.size > 0) {
    const acceptFlagValue = quoteForShell(sanitize([...acceptedNames, ...changedDataNames].join(",")));
    io.err(
      `    → once no such data is left, add --accept ${acceptFlagValue}: docs/guides/versions.md#stored-data\n`,
    );
  }
}
