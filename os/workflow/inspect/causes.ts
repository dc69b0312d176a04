/**
 * Reads the failed step and its error from a run record, and decides which errors belong to the same group.
 *
 * @module
 */

import type { Status } from "../../../runtime/base/model/errors.ts";
import { statusInOldText } from "../replay/old_reason.ts";
import { digest } from "../../responses/digest.ts";
import { reasonFieldsOf } from "../replay/explanation.ts";
import type { StoredRunRecord } from "../store/run_record.ts";
import { publicId } from "../store/run_id.ts";

/** Why a run has failed or is blocked. */
export interface FailureCause {
  /** Name of the step or other task. @default {the method itself has thrown the error} */
  readonly step: string | undefined;
  /** The error message, in which the run's id is replaced with `…`. */
  readonly error: string;
  /** The status of the error. @default {the run is blocked, or its reason has no fields} */
  readonly status?: Status;
  /** Whether the error is a declared error. @default {false} */
  readonly isDeclared?: true;
}

/**
 * Matches the parts of an error message that vary between runs: quoted texts, and words with a digit or an `@`
 * (numbers, ids, times, host addresses and email addresses).
 */
const VARYING_PARTS =
  /"[^"]*"|(?<!\w)'[^']*'|[^\s"'()[\]{},;]*[\d@](?:[^\s"'()[\]{},;]*[^\s"'()[\]{},;.:])?/g;
/** The statuses of deliberate business errors, such as "the card is declined", as opposed to bugs and outages. */
const DELIBERATE_STATUSES: ReadonlySet<unknown> = new Set<Status>([
  "invalid_argument",
  "not_found",
  "already_exists",
  "permission_denied",
  "failed_precondition",
  "aborted",
  "out_of_range",
]);
/** How many characters of an error message are compared to assign it to a group. */
const MAX_COMPARED_LENGTH = 200;

/** Returns the step and the error that made a run fail or block, as parsed from its `reason`. */
export function failureCauseOf({ id, runRecord }: StoredRunRecord): FailureCause {
  const { step, status, isDeclared, errorAt } = reasonFieldsOf(runRecord);
  const error = maskRunId(
    (runRecord.reason ?? "").slice(errorAt, errorAt + MAX_COMPARED_LENGTH * 2),
    publicId(id),
  );
  return { step, error, ...status && { status }, ...isDeclared && { isDeclared } };
}

/**
 * Replaces the parts of an error message that vary between runs with `…`, so that all errors of one bug have the same
 * text.
 */
export function errorPatternOf(text: string): string {
  return text.replaceAll(VARYING_PARTS, "…").replaceAll(/…(?:[\s,;]*…)+/g, "…").slice(0, MAX_COMPARED_LENGTH)
    .toWellFormed();
}

/** Replaces the numbers in the name of a step with `…`, so that the iterations of a loop count as one step. */
export function stepPatternOf(step: string): string {
  return step.replaceAll(/[\da-f]{8}(?:-?[\da-f]{4})+|[\p{L}\d]*\d[\p{L}\d]*/gu, "…");
}

/** Whether a failure happened in a given step. `name` is the step's name, or its pattern from {@link stepPatternOf}. */
export function isInStep({ step }: FailureCause, name: string): boolean {
  return step !== undefined && (step === name || stepPatternOf(step) === name);
}

/** Returns the short id of the group of similar failures that a cause belongs to. The id is the same on all nodes. */
export function failureGroupIdOf({ step, error }: FailureCause): string {
  return digest(step && stepPatternOf(step), errorPatternOf(error)).slice(0, 8);
}

/** Whether a cause is a bug or an outage. */
export function isFault({ error, status, isDeclared }: FailureCause): boolean {
  return !isDeclared && !DELIBERATE_STATUSES.has(status ?? statusInOldText(error));
}

/** Replaces a run's id in a text with `…`, except where the id is part of a longer word. */
export function maskRunId(text: string, id: string): string {
  const isWordCharacter = (character = ""): boolean => /[\p{L}\d_]/u.test(character);
  return text.replaceAll(
    id,
    (_, offset: number) =>
      isWordCharacter(text[offset - 1]) || isWordCharacter(text[offset + id.length]) ? id : "…",
  );
}
