/**
 * Journals as JSON, with which a test checks new code against the runs of production.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { checkFormat } from "../../../runtime/model/stored_format.ts";
import type { ExportedJournal } from "../../../runtime/model/workflow.ts";
import { fromBase64, toBase64 } from "../../../runtime/util/bytes.ts";
import type { WorkflowSettings } from "../options.ts";
import { ERROR_ID, type Fact } from "./facts.ts";
import { Replay, type ReplayOptions } from "./replay.ts";

/** Returns a journal as JSON. The account and the metadata are left out: a replay does not need them. */
export function exportJournal(
  run: Omit<ExportedJournal, "format" | "facts">,
  facts: readonly Fact[],
): ExportedJournal {
  return {
    format: 1,
    ...run,
    facts: facts.map(withoutReasonFields).map((fact) => ({
      ...fact.kind === "start" ? { kind: fact.kind, time: fact.time } : fact,
      ..."child" in fact && { child: { workflow: fact.child!.workflow, id: fact.child!.id } },
      value: fact.value && toBase64(fact.value),
    })),
  };
}

function withoutReasonFields(fact: Fact): Fact {
  if (!("reasonFields" in fact)) return fact;
  const { reasonFields: _, ...rest } = fact;
  return rest;
}

/**
 * Replays an exported journal. Returns the names of the tasks that would come next.
 *
 * @throws {MuonError} `failed_precondition`, if this code could not continue the run.
 */
export async function check(
  { format, service, workflow: member, id, version, begun, facts }: ExportedJournal,
  { settings, method, nextTurn }: Pick<ReplayOptions, "method"> & {
    readonly settings: WorkflowSettings;
    readonly nextTurn: () => Promise<void>;
  },
): Promise<readonly string[]> {
  checkFormat("the journal", String(format));
  const refusal = (reason: string): MuonError =>
    new MuonError(
      "failed_precondition",
      `This code cannot continue the run "${id}" of ${member}. ${reason}`,
      {
        id: ERROR_ID,
      },
    );
  if (version > settings.version) {
    throw refusal(`The run has version ${version}, and the code ${settings.version}`);
  }
  const inTurn = (continueMethod: () => void): Promise<void> => {
    continueMethod();
    return nextTurn();
  };
  const replay = new Replay({ method, inTurn, workflow: { service, member, settings }, id, version, begun });
  for (const { value, ...fact } of facts) {
    await replay.apply({ ...fact, value: value === undefined ? undefined : fromBase64(value) } as Fact);
  }
  if (replay.mismatch !== undefined) throw refusal(replay.mismatch);
  if (replay.undoing === undefined && replay.outcome?.as === "bug") throw refusal(replay.outcome.reason);
  const hasEnded = replay.undoing === undefined && replay.outcome !== undefined;
  return hasEnded ? [] : replay.tasks().map(({ name }) => name);
}
