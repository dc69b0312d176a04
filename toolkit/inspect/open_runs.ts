/**
 * Reads the journals of a workflow's open runs: one for each version and sequence of names. It uses only the actions
 * `list` and `export`, which the nodes of earlier releases have, too.
 *
 * @module
 */

import { type ListedRun, PAGE_SIZE, type RunFilter } from "../../os/workflow/inspect/messages.ts";
import { isTryEntry, type JournalEntry } from "../../os/workflow/replay/journal_entries.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { ExportedJournal } from "../../runtime/server/workflows.ts";
import type { DeployedWorkflow, WorkflowOperatorClient } from "./workflows.ts";

/** For one workflow, reading stops after this many journals, or once the kept journals have this many bytes as JSON. */
export const JOURNAL_LIMITS = { count: 1_000, bytes: 64 * 2 ** 20 } as const;
/** How many pages are listed for each state. A page has up to 500 runs, and searches up to 2,000. */
const MAX_PAGES = 20;
/** How many journals are requested at a time. */
const EXPORT_CONCURRENCY = 8;
/**
 * The states of the runs that have not ended. They are listed in the order in which a run passes through them, so that
 * a run which moves on meanwhile is found in a later list.
 */
const OPEN_STATES = ["queued", "running", "undoing", "waiting", "blocked"] as const;

/** A run that stands for all runs with its version and its sequence of names. */
export interface SampledRun {
  readonly run: ListedRun;
  readonly journal: ExportedJournal;
  /** How many other runs it stands for. */
  alikeCount: number;
}

/** The open runs of a workflow. */
export interface OpenRuns {
  /** How many open runs were found, including the blocked ones. */
  readonly count: number;
  /** Whether the lists have stopped at their limit, so that there may be more open runs. */
  readonly mayHaveMore: boolean;
  /** The runs that are blocked. Their journals are not read. */
  readonly blocked: readonly ListedRun[];
  readonly samples: readonly SampledRun[];
  /** The runs whose journals are damaged. */
  readonly damaged: readonly ListedRun[];
  /** How many journals were not read because of {@link JOURNAL_LIMITS}. */
  readonly unreadCount: number;
}

type Client = Pick<WorkflowOperatorClient, "sendRequest">;

/**
 * Finds the open runs of a workflow. A run that ends meanwhile is left out.
 *
 * @throws {MuonError} If the nodes refuse a request, or do not respond.
 */
export async function readOpenRuns(client: Client, workflow: DeployedWorkflow): Promise<OpenRuns> {
  const { runs, mayHaveMore } = await listOpenRuns(client, workflow);
  const queue = inTurns(runs.filter(({ state }) => state !== "blocked"));
  const samplesBySequence = new Map<string, SampledRun>();
  const damaged: ListedRun[] = [];
  let readCount = 0;
  let endedCount = 0;
  let bytes = 0;
  while (readCount < Math.min(queue.length, JOURNAL_LIMITS.count) && bytes < JOURNAL_LIMITS.bytes) {
    const batch = queue.slice(readCount, Math.min(readCount + EXPORT_CONCURRENCY, JOURNAL_LIMITS.count));
    readCount += batch.length;
    const journals = await Promise.all(batch.map((run) => exportRun(client, workflow, run)));
    for (const [index, journal] of journals.entries()) {
      const run = batch[index]!;
      if (journal === "ended") endedCount++;
      else if (journal === "damaged") damaged.push(run);
      else {
        const sequence = sequenceOf(journal);
        const sample = samplesBySequence.get(sequence);
        if (sample !== undefined) sample.alikeCount++;
        else {
          samplesBySequence.set(sequence, { run, journal, alikeCount: 0 });
          bytes += JSON.stringify(journal).length;
        }
      }
    }
  }
  return {
    count: runs.length - endedCount,
    mayHaveMore,
    blocked: runs.filter(({ state }) => state === "blocked"),
    samples: [...samplesBySequence.values()],
    damaged,
    unreadCount: queue.length - readCount,
  };
}

async function listOpenRuns(
  client: Client,
  workflow: DeployedWorkflow,
): Promise<{ readonly runs: readonly ListedRun[]; readonly mayHaveMore: boolean }> {
  const runsByAddress = new Map<string, ListedRun>();
  let mayHaveMore = false;
  for (const state of OPEN_STATES) {
    let after: RunFilter["after"];
    let pageCount = 0;
    do {
      const page = await client.sendRequest(workflow, {
        action: "list",
        state,
        after,
        limit: PAGE_SIZE.most,
      });
      for (const run of page.runs) runsByAddress.set(JSON.stringify([run.id, ownerOf(run)]), run);
      after = page.next;
    } while (after !== undefined && ++pageCount < MAX_PAGES);
    mayHaveMore ||= after !== undefined;
  }
  return { runs: [...runsByAddress.values()], mayHaveMore };
}

/** Returns the account that is needed to address a run, because each account has its own ids. */
export function ownerOf({ isOwned, account }: ListedRun): string | undefined {
  return isOwned ? account : undefined;
}

/**
 * Orders runs so that those with different versions, states or open tasks take turns. A rare kind of run is then read
 * before the limit is reached.
 */
function inTurns(runs: readonly ListedRun[]): readonly ListedRun[] {
  const kinds = Map.groupBy(
    runs,
    // Ignore numbers, because names with an index or an id would make each run a kind of its own.
    ({ version, state, open }) =>
      JSON.stringify([version, state, open.map(({ name }) => name.replaceAll(/\d+/g, ""))]),
  );
  // Go through each kind in strides, because ids often follow the time, and runs of different ages differ most.
  return [...kinds.values()].flatMap((ofKind) => {
    const stride = Math.ceil(ofKind.length * kinds.size / JOURNAL_LIMITS.count);
    const strided = Map.groupBy(ofKind, (_, index) => index % stride);
    return [...strided.values()].flat().map((run, turn) => ({ run, turn }));
  }).sort((a, b) => a.turn - b.turn).map(({ run }) => run);
}

async function exportRun(
  client: Client,
  workflow: DeployedWorkflow,
  run: ListedRun,
): Promise<ExportedJournal | "ended" | "damaged"> {
  try {
    const request = { action: "export", id: run.id, account: ownerOf(run), exact: true } as const;
    const journal = await client.sendRequest(workflow, request);
    return journal.facts.at(-1)?.kind === "end" ? "ended" : journal;
  } catch (error) {
    const { status } = MuonError.from(error);
    if (status === "not_found") return "ended";
    if (status === "data_loss") return "damaged";
    throw error;
  }
}

/** Returns what decides a replay, apart from values. Failed attempts are left out, because the method never sees them. */
function sequenceOf({ version, facts }: ExportedJournal): string {
  const names = (facts as readonly unknown[] as readonly JournalEntry[])
    .filter((entry) => !isTryEntry(entry))
    .map((entry) => "name" in entry ? [entry.kind, entry.type, entry.name, entry.signal] : entry.kind);
  return JSON.stringify([version, names]);
}
