/**
 * Turns what a method has returned or thrown into what its run records, and what callers get from `result`.
 *
 * @module
 */

import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { validateOutput } from "../../../runtime/base/schema/declared_part.ts";
import { asReply } from "../../../runtime/server/server.ts";
import { isUnexpectedFailure } from "../../responses/failures.ts";
import { type EngineDependencies, requiresDeliberateErrors } from "../internal/dependencies.ts";
import { explainError } from "../replay/explanation.ts";
import { encodeError, encodeValue, reasonTextOf } from "../replay/journal_entries.ts";
import type { MethodOutcome, NamedWorkflow, Replay } from "../replay/replay.ts";
import { taskLabelOf } from "../replay/tasks.ts";
import type { RunRecord } from "../store/run_record.ts";
import type { MethodConclusion } from "./decision.ts";
import { isDeliberate } from "./uncaught_faults.ts";

/** Returns what to record for the end of the method in a replay that has an `outcome`. */
export async function concludeReplay(
  { outcome, thrownErrors }: Replay,
  { dependencies, runRecord, service }: {
    readonly dependencies: EngineDependencies;
    readonly runRecord: RunRecord;
    readonly service: ServiceDefinition;
  },
): Promise<MethodConclusion> {
  const isFault = outcome!.as === "failed" && requiresDeliberateErrors(dependencies, runRecord) &&
    !thrownErrors.every(({ error }) => isDeliberate(error));
  return isFault ? { as: "fault" } : await conclusionOf(outcome!, dependencies.workflow, service);
}

/**
 * Returns what to record for an outcome that is no fault. An output that cannot be recorded counts as a bug, which a deploy can
 * fix.
 */
async function conclusionOf(
  outcome: MethodOutcome,
  { member, settings: { output, errors } }: NamedWorkflow,
  service: ServiceDefinition,
): Promise<MethodConclusion> {
  if (outcome.as === "bug") return outcome;
  if (outcome.as === "restarted") return { as: "restarted", value: outcome.input };
  if (outcome.as === "failed") {
    const definition = { name: member, member, idempotent: false, errors };
    const reply = asReply(outcome.error, { entry: { service, definition }, over: false });
    const { task } = outcome;
    const failureText = `The run has failed${task === undefined ? "" : ` in ${taskLabelOf(task)}`}`;
    // Replace a status such as `unavailable` with `aborted`. Otherwise callers would retry, and consider the responding
    // node broken.
    const error = isUnexpectedFailure(reply) ? abortedError(outcome.error, failureText, service) : reply;
    const fields = {
      step: task?.name,
      status: outcome.error.status,
      ...declaredOf(outcome.error) !== undefined && { isDeclared: true as const },
    };
    return {
      as: "failed",
      value: encodeError(error),
      ...explainError(`${failureText}: `, reasonTextOf(outcome.error), fields),
    };
  }
  try {
    const label = `output of ${member}`;
    const validatedOutput = output === undefined
      ? outcome.output
      : await validateOutput(output, outcome.output, label);
    return { as: "returned", value: encodeValue(validatedOutput, label) };
  } catch (error) {
    return { as: "bug", reason: reasonTextOf(error) };
  }
}

/**
 * Returns the `aborted` error of a failed run. It counts as deliberate only if the original error was, so only then
 * does it also fail a parent, or a step that waits for the result.
 */
function abortedError(original: MuonError, detail: string, { name: id }: ServiceDefinition): MuonError {
  return isDeliberate(original)
    ? new MuonError("aborted", detail, { id })
    : ownError("aborted", detail, { id });
}
