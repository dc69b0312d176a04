/**
 * Describes why a run has failed or is blocked: as a text for people, and as fields for retries and searches. This is a
 * stored format.
 *
 * @module
 */

import type { Status } from "../../../runtime/base/model/errors.ts";
import { parseOldRunReason } from "./old_reason.ts";
import { digest } from "../../responses/digest.ts";

/** The content of a run's `reason` as fields, which do not depend on its wording. */
export interface ReasonFields {
  /** Name of the step or other task. @default {the method itself has thrown the error} */
  readonly step?: string | undefined;
  /** The status of the error that made the run fail. @default {the run is blocked} */
  readonly status?: Status | undefined;
  /** Whether the error is a declared error. @default {it is not, or the stored reason does not say} */
  readonly isDeclared?: true;
  /** The index in the `reason` text at which the error message begins. */
  readonly errorAt: number;
}

/** The reason of a run, as it is stored in a journal entry or a run record. */
export interface RunExplanation {
  /** Why the run is blocked, has failed, or waits for a limit, for people. */
  readonly reason?: string | undefined;
  /**
   * The fields of the reason. They are valid only if `digest` matches `reason`, because 793fbd99 has left them in place
   * when it replaced the reason in a run record.
   *
   * @default {the reason has no fields, or 793fbd99 or before has stored it}
   */
  readonly reasonFields?: ReasonFields & { readonly digest: string } | undefined;
}

/**
 * Returns the reason text and its fields for an error.
 *
 * @param prefix The words before the error.
 */
export function explainError(
  prefix: string,
  error: string,
  fields: Omit<ReasonFields, "errorAt">,
): RunExplanation {
  const reason = prefix + error;
  return { reason, reasonFields: { ...fields, errorAt: prefix.length, digest: shortDigest(reason) } };
}

/**
 * Returns the fields of a reason: the stored fields if they match the text, and otherwise fields that are parsed from
 * the text.
 */
export function reasonFieldsOf({ reason = "", reasonFields }: RunExplanation): ReasonFields {
  return reasonFields?.digest === shortDigest(reason) ? reasonFields : parseOldRunReason(reason);
}

function shortDigest(reason: string): string {
  return digest(reason).slice(0, 16);
}
