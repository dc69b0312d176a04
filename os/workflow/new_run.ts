/**
 * Prepares a new run, for a caller or for a parent.
 *
 * @module
 */

import { validate } from "../../runtime/model/schema/schema.ts";
import { digest } from "../responses/digest.ts";
import type { KvStep } from "../store/kv.ts";
import { type EngineParts, getsFormat3 } from "./parts.ts";
import { encodeValue, type StartFact } from "./replay/facts.ts";
import type { Head, Parent } from "./store/head.ts";
import { isOwned } from "./store/run_id.ts";

/** What follows from the input of a run. */
export interface CheckedInput {
  /** What its schema has returned. */
  readonly value: Uint8Array;
  /** As {@link Head.input}. */
  readonly digest: string;
  /** @default {the run needs no place under a limit} */
  readonly gate: string | undefined;
}

/** A run that is not stored yet. */
export interface NewRun extends Omit<CheckedInput, "value">, Pick<Head, "account" | "causes" | "parent"> {
  /** Its stored id. */
  readonly id: string;
  /** Its first fact. */
  readonly fact: Omit<StartFact, "time">;
  /** The head of its parent. */
  readonly parentHead?: Head;
}

/** The commit of a new run, without the steps for its head. */
interface Creation {
  readonly head: Head;
  readonly facts: readonly StartFact[];
  readonly entry: Uint8Array;
  readonly steps: readonly KvStep[];
}

/** @throws {MuonError} `invalid_argument`, if the input does not fit its schema, or cannot be recorded. */
export async function inputOf(
  { workflow: { member, settings }, gates }: EngineParts,
  given: unknown,
  parent?: Parent,
): Promise<CheckedInput> {
  const what = `input of ${member}`;
  const input = settings.input === undefined ? given : await validate(settings.input, given, what);
  return {
    value: encodeValue(input, what),
    // What the schema returns may differ between two starts, such as a default of the present time.
    digest: digest(given).slice(0, 32),
    gate: gates.nameFor(input, parent),
  };
}

/** Prepares the commit that stores a run. The commit is refused if the run exists, or its gate has changed. */
export async function creating(
  parts: EngineParts,
  { id, gate, account, causes, parent, ...run }: NewRun,
): Promise<Creation> {
  const { workflow: { settings: { version } }, gates, runs, system: { clock } } = parts;
  const entering = gate === undefined ? undefined : await gates.entering(gate, id);
  const time = Math.floor(clock.wall());
  const head: Head = {
    ...entering?.admission ?? { state: "running", due: time },
    version,
    started: time,
    input: run.digest,
    inbox: [],
    unclaimed: true,
    account,
    causes,
    ...(parent !== undefined || isOwned(id)) && { parent, format: 2 },
    ...getsFormat3(parts, run.parentHead) && { format: 3 },
  };
  const facts = [{ ...run.fact, time }];
  const entry = runs.appending(id, 0, facts);
  return { head, facts, entry: entry.value, steps: [entry, ...entering?.steps ?? []] };
}
