/** Prints the result of `muon check` as text. */
import type { Io } from "../command.ts";
import { sanitize, styleOf } from "../view/style.ts";
import type { Comparison, VersionPair } from "./version_pairs.ts";
import { type BreakingChangeFinding, warningsOf } from "./breaking_changes.ts";
import type { WorkflowReport } from "./open_runs.ts";
import { quoteForShell } from "../../shell.ts";

/** How many findings about the runs of one workflow are printed. One mistake may affect each run. */
const MAX_PRINTED_RUNS = 5;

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

/** Returns the heading of a workflow's report, such as `shop 2.0.0 workflow order`. */
export function workflowTitleOf({ service, version, workflow }: WorkflowReport): string {
  return sanitize(`${service} ${version} workflow ${workflow}`);
}

function printWorkflowReport(io: Io, report: WorkflowReport): void {
  const { green, red, yellow } = styleOf(io);
  const { summary, isUnchecked, findings, warnings } = report;
  const mark = findings.length > 0 ? red("✗") : isUnchecked ? yellow("!") : green("✓");
  io.out(`${mark} ${workflowTitleOf(report)}: ${summary}\n`);
  for (const { what } of findings.slice(0, MAX_PRINTED_RUNS)) io.out(`    ${sanitize(what)}\n`);
  if (findings.length > MAX_PRINTED_RUNS) {
    io.out(`    and ${findings.length - MAX_PRINTED_RUNS} more, which --json lists\n`);
  }
  for (const warning of warnings) io.out(`    ${yellow("!")} ${sanitize(warning)}\n`);
}

/** Prints the findings and warnings of each pair of versions, and then the advice on standard error. */
export function printReport(
  io: Io,
  {
    versionPairs,
    unpairedServices,
    findings,
    workflowReports,
    accepted: acceptedNames,
    against: baselinePath,
  }:
    & Omit<Comparison, "checkedServices" | "deployment">
    & {
      readonly against: string | undefined;
      readonly findings: readonly BreakingChangeFinding[];
      readonly workflowReports: readonly WorkflowReport[];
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
  for (const report of workflowReports) printWorkflowReport(io, report);
  const runFindings = workflowReports.flatMap((report) => report.findings);
  if (runFindings.some(({ run }) => run !== undefined)) {
    io.err(
      "    → fix the code. If you have changed the steps, raise the workflow's version, and keep the old steps for runs with a lower flow.version: docs/guides/versions.md#workflows\n",
    );
  }
  if (runFindings.some(({ run }) => run === undefined)) {
    io.err(
      "    → check again, perhaps with --timeout 1m, or name the workflow in --accept to go on without a replay\n",
    );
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
