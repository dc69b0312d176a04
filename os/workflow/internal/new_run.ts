/**
 * Prepares a new run, which a caller or a parent run starts.
 *
 * @module
 */

import { validate } from "../../../runtime/base/schema/schema.ts";
import { digest } from "../../responses/digest.ts";
import type { KvStep } from "../../store/kv.ts";
import type { EngineDependencies } from "./dependencies.ts";
import { encodeValue, type JournalStartEntry } from "../replay/journal_entries.ts";
import type { RunLimit } from "../store/run_limiters.ts";
import type { ParentRunRef, RunRecord } from "../store/run_record.ts";

/** The validated input of a run, and the values that are derived from it. */
export interface CheckedInput {
  /** The encoded input, as its schema has returned it. */
  readonly value: Uint8Array;
  /** The digest of the input as it was sent, for {@link RunRecord.input}. */
  readonly digest: string;
  /** The limiter of the run's key. @default {no limit applies to the run} */
  readonly limit: RunLimit | undefined;
}

/** A run that is not stored yet. */
export interface NewRun
  extends
    Omit<CheckedInput, "value">,
    Pick<RunRecord, "account" | "causes" | "hasNoCause" | "replacesUndone" | "parent" | "remoteParent"> {
  /** The id under which the run will be stored. */
  readonly id: string;
  /** The run's first journal entry. */
  readonly startEntry: Omit<JournalStartEntry, "time">;
}

/** The contents of the commit that creates a run. `steps` does not include the steps that write the run record. */
interface NewRunCommit {
  readonly runRecord: RunRecord;
  readonly journalEntries: readonly JournalStartEntry[];
  readonly entry: Uint8Array;
  readonly steps: readonly KvStep[];
}

/** @throws {MuonError} `invalid_argument`, if the input does not fit its schema, or cannot be recorded. */
export async function checkRunInput(
  { workflow: { member, settings }, limiters }: EngineDependencies,
  rawInput: unknown,
  parent?: ParentRunRef,
): Promise<CheckedInput> {
  const label = `input of ${member}`;
  const input = settings.input === undefined ? rawInput : await validate(settings.input, rawInput, label);
  return {
    value: encodeValue(input, label),
    // Digest the input as it was sent, because the schema's result may differ between two starts, for example with a
    // default of the current time.
    digest: digest(rawInput).slice(0, 32),
    limit: limiters.limitFor(input, parent),
  };
}

/**
 * Prepares the commit that stores a new run. The store refuses that commit if the run already exists, or its limiter
 * state has changed.
 */
export async function prepareNewRun(
  dependencies: EngineDependencies,
  { id, limit, account, causes, hasNoCause, replacesUndone, parent, remoteParent, ...run }: NewRun,
): Promise<NewRunCommit> {
  const { workflow: { settings: { version } }, limiters, runs, system: { clock } } = dependencies;
  const limiterEntry = limit && await limiters.prepareEntry(limit, id);
  const time = Math.floor(clock.wall());
  const runRecord: RunRecord = {
    ...limiterEntry?.admission ?? { state: "running", due: time },
    version,
    started: time,
    input: run.digest,
    inbox: [],
    unclaimed: true,
    account,
    causes,
    hasNoCause,
    replacesUndone,
    parent,
    remoteParent,
    format: 3,
  };
  const journalEntries = [{ ...run.startEntry, time, isStrict: true } as const];
  const entry = runs.appending(id, 0, journalEntries);
  return {
    runRecord,
    journalEntries,
    entry: entry.value,
    steps: [entry, ...limiterEntry?.steps ?? []],
  };
}
