/**
 * Says why a run has failed or is blocked: in a text for people, and in fields for retries and searches. This is a stored
 * format.
 *
 * @module
 */

import type { Status } from "../../../runtime/model/errors.ts";
import { leadOfOldRun } from "../../../runtime/model/deprecated/old_error_texts.ts";
import { digest } from "../../responses/digest.ts";

/** What the reason of a run says, whatever its wording. */
export interface ReasonFields {
  /** Name of the step or other task. @default {the method itself has thrown the error} */
  readonly step?: string | undefined;
  /** The status of the error that has failed the run. @default {the run is blocked} */
  readonly status?: Status | undefined;
  /** Whether that error is a declared error. @default {it is not, or the release has not noted it} */
  readonly isDeclared?: true;
  /** The index in the reason at which the error begins. */
  readonly errorAt: number;
}

/** The reason of a run, as a fact or a head has it. */
export interface Explanation {
  /** Why the run is blocked, has failed, or waits for a limit, for people. */
  readonly reason?: string | undefined;
  /**
   * The fields of the reason that has this digest. An earlier release keeps them when it replaces the reason of a head.
   *
   * @default {the reason has no fields, or is that of an earlier release}
   */
  readonly reasonFields?: ReasonFields & { readonly digest: string } | undefined;
}

/**
 * Returns the explanation for an error.
 *
 * @param lead The words before the error.
 */
export function explained(lead: string, error: string, fields: Omit<ReasonFields, "errorAt">): Explanation {
  const reason = lead + error;
  return { reason, reasonFields: { ...fields, errorAt: lead.length, digest: shortDigest(reason) } };
}

/** Returns the fields of a reason. */
export function fieldsOf({ reason = "", reasonFields }: Explanation): ReasonFields {
  return reasonFields?.digest === shortDigest(reason) ? reasonFields : leadOfOldRun(reason);
}

function shortDigest(reason: string): string {
  return digest(reason).slice(0, 16);
}
