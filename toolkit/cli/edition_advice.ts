/**
 * Advises an existing project on how to adopt an edition, based on the descriptions of its services.
 *
 * @module
 */

import { EDITION_ROWS, type EditionRow } from "../../runtime/model/edition.ts";
import type { Description } from "../../runtime/server/debug.ts";
import type { Io } from "./command.ts";
import { writeNote } from "./errors.ts";
import { sanitize, styleOf } from "./view/style.ts";

type EditionInfo = Pick<Description, "name" | "version" | "edition" | "editionRows">;

/** A rule of the edition (a row of its table), with the parts of a service that the rule affects. */
interface EditionAdvice extends EditionRow {
  readonly affectedServiceParts: readonly string[];
}

/** Returns the edition's rules that a service does not meet yet, in the order of the edition's table. */
export function editionAdviceFor({ editionRows: reportedEditionRules }: EditionInfo): EditionAdvice[] {
  // Validate the value, because the description may come from any kind of node.
  const unmetRuleReports = Array.isArray(reportedEditionRules) ? reportedEditionRules.map(Object) : [];
  return Object.entries(EDITION_ROWS).flatMap(([ruleName, editionRule]) => {
    const affectedServiceParts = new Set(
      unmetRuleReports.filter((ruleReport) => ruleReport.row === ruleName).map(({ at: affectedPart }) =>
        String(affectedPart)
      ),
    );
    return affectedServiceParts.size === 0
      ? []
      : [{ ...editionRule, affectedServiceParts: [...affectedServiceParts] }];
  });
}

/**
 * Writes to stderr what the edition would change for a service, and what the user should write in the code. Writes
 * nothing if no rule of the edition affects the service.
 */
export function writeEditionAdvice(io: Io, service: EditionInfo): void {
  const unmetRules = editionAdviceFor(service);
  if (unmetRules.length === 0) return;
  const { name, version, edition } = service;
  const latestEdition = Math.max(...unmetRules.map(({ since: introducingEdition }) => introducingEdition));
  const title = edition === undefined
    ? `${name} ${version} has no edition. This would change with edition: ${latestEdition}`
    : `${name} ${version} does not start until it answers the questions of its edition`;
  if (io.json) writeNote(io, title);
  else io.err(`${styleOf(io).yellow("!")} ${sanitize(title)}\n`);
  for (const { affectedServiceParts, what: effectText, write: suggestedCodeText } of unmetRules) {
    const findingText = `${affectedServiceParts.join(", ")}: ${effectText}`;
    if (io.json) writeNote(io, findingText, suggestedCodeText);
    else io.err(`    ${sanitize(findingText)}\n        → ${suggestedCodeText}\n`);
  }
}
