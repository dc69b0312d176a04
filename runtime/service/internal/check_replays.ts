/**
 * Replays the journals that `muon check` sends to a program. It is loaded only then.
 *
 * @module
 */

import type { Handled } from "../../base/model/definition.ts";
import { messageOf, MuonError } from "../../base/model/errors.ts";
import type { Platform } from "../../base/system/platform.ts";
import { memberOf } from "../../server/server.ts";
import { type ExportedJournal, findWorkflow } from "../../server/workflows.ts";
import type { ReplayResult } from "../check_request.ts";

/** Replays the journals of standard input on the program's own instances, as `CheckRequest.replayMarker` describes. */
export async function replayForCheck(
  served: readonly Handled[],
  { marker, platform }: { readonly marker: string; readonly platform: Platform },
): Promise<void> {
  // Use the streams of the process, because `platform.write` may queue a line. Each line must be out before the next
  // replay begins, since that replay may never return.
  // deno-lint-ignore muon/globals -- muon check starts only runtimes that have it
  const { process } = globalThis;
  const print = (result: ReplayResult): Promise<unknown> =>
    new Promise((resolve) => process.stdout.write(`\n${marker}${JSON.stringify(result)}\n`, resolve));
  // Survive a promise that a method has not awaited yet, as a node does.
  process.on("unhandledRejection", () => {});
  const chunks = await Array.fromAsync(process.stdin.setEncoding("utf8"));
  const journals: readonly ExportedJournal[] = JSON.parse(chunks.join(""));
  await print({});
  for (const journal of journals) await print(await resultOf(journal, served, platform));
}

async function resultOf(
  journal: ExportedJournal,
  served: readonly Handled[],
  platform: Platform,
): Promise<ReplayResult> {
  const nextTurn = (): Promise<void> => new Promise((resolve) => platform.endOfTurn(resolve));
  for (const { definition, implementation } of served) {
    const job = definition.name === journal.service && findWorkflow(definition.jobs, journal.workflow);
    if (!job) continue;
    try {
      await job.workflow.replay(journal, {
        method: memberOf(definition, implementation, job.member),
        nextTurn,
      });
      return {};
    } catch (error) {
      return { problem: error instanceof MuonError ? error.detail : messageOf(error) };
    }
  }
  return { problem: `The program no longer has the workflow of the run "${journal.id}"` };
}
