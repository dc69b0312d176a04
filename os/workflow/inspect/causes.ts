/**
 * Reads the step and the error from the head of a run, and says which errors count as the same.
 *
 * @module
 */

import type { Status } from "../../../runtime/model/errors.ts";
import { statusInOldText } from "../../../runtime/model/deprecated/old_error_texts.ts";
import { digest } from "../../responses/digest.ts";
import { fieldsOf } from "../replay/explanation.ts";
import type { StoredHead } from "../store/head.ts";
import { publicId } from "../store/run_id.ts";

/** Why a run has failed or is blocked. */
export interface Cause {
  /** Name of the step or other task. @default {the method itself has thrown the error} */
  readonly step: string | undefined;
  /** The error, with `…` for the id of the run. */
  readonly error: string;
  /** The status of the error. @default {the run is blocked, or an earlier release has ended it} */
  readonly status?: Status;
  /** Whether it is a declared error. @default {false} */
  readonly isDeclared?: true;
}

/** Texts in quotes, and words with a digit or an `@`: numbers, ids, times, and addresses of hosts and people. */
const VARYING = /"[^"]*"|(?<!\w)'[^']*'|[^\s"'()[\]{},;]*[\d@](?:[^\s"'()[\]{},;]*[^\s"'()[\]{},;.:])?/g;
/** The statuses with which a service gives an answer, such as "the card is declined". */
const ANSWERS: ReadonlySet<unknown> = new Set<Status>([
  "invalid_argument",
  "not_found",
  "already_exists",
  "permission_denied",
  "failed_precondition",
  "aborted",
  "out_of_range",
]);
/** The most characters of an error that tell groups apart. */
const MOST_COMPARED = 200;

/** Returns the cause in the reason of a run. */
export function causeOf({ id, head }: StoredHead): Cause {
  const { step, status, isDeclared, errorAt } = fieldsOf(head);
  const error = withoutId((head.reason ?? "").slice(errorAt, errorAt + MOST_COMPARED * 2), publicId(id));
  return { step, error, ...status && { status }, ...isDeclared && { isDeclared } };
}

/** Replaces what differs between the errors of one bug with `…`. */
export function patternOf(text: string): string {
  return text.replaceAll(VARYING, "…").replaceAll(/…(?:[\s,;]*…)+/g, "…").slice(0, MOST_COMPARED)
    .toWellFormed();
}

/** Replaces the numbers in the name of a step with `…`, so that the rounds of a loop count as one step. */
export function stepPatternOf(step: string): string {
  return step.replaceAll(/[\da-f]{8}(?:-?[\da-f]{4})+|[\p{L}\d]*\d[\p{L}\d]*/gu, "…");
}

/** Whether a cause is in the step with a name, or with a result of {@link stepPatternOf}. */
export function isInStep({ step }: Cause, name: string): boolean {
  return step !== undefined && (step === name || stepPatternOf(step) === name);
}

/** Returns the short name of a cause's group. It is the same on all nodes. */
export function groupOf({ step, error }: Cause): string {
  return digest(step && stepPatternOf(step), patternOf(error)).slice(0, 8);
}

/** Whether a cause is a bug or an outage. */
export function isFault({ error, status, isDeclared }: Cause): boolean {
  return !isDeclared && !ANSWERS.has(status ?? statusInOldText(error));
}

/** Replaces an id with `…` where it is not a part of a longer word. */
export function withoutId(text: string, id: string): string {
  const isLetter = (character = ""): boolean => /[\p{L}\d_]/u.test(character);
  return text.replaceAll(
    id,
    (_, at: number) => isLetter(text[at - 1]) || isLetter(text[at + id.length]) ? id : "…",
  );
}
