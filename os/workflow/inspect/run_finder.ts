/**
 * Lists and counts runs for the code of the service that serves them.
 *
 * @module
 */

import { valueText } from "../../../runtime/base/model/errors.ts";
import { ownError } from "../../../runtime/base/model/own_errors.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { fromBase64Url, text, textToBase64Url } from "../../../runtime/base/util/bytes.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { BOOLEAN, type Field, integer, oneOf, TEXT } from "../../shared/fields.ts";
import { isKey } from "../../store/names.ts";
import { RUN_STATES, type RunState } from "../flow.ts";
import { readStarterAccount } from "../internal/accounts.ts";
import type { Engine } from "../internal/engine.ts";
import { RUN_ID } from "../internal/schemas.ts";
import { RUN_INDEX_GROUPS, type RunIndexGroup } from "../store/keys.ts";
import { publicId } from "../store/run_id.ts";
import { groupOfState, statusOf, type StoredRunRecord } from "../store/run_record.ts";
import { cursorAfter, findLatestRuns, findRunsInIdOrder } from "./indexed_search.ts";
import type { FindingCaller, RunFinder, RunList, RunQuery } from "./run_query.ts";
import { PAGE_SIZE } from "./messages.ts";
import { type RunOwner, runOwnerOf } from "./run_owner.ts";
import { findRuns, type RunSearchOptions } from "./search.ts";

type ListQuery = NonNullable<Parameters<RunFinder["list"]>[0]>;

/** A query in the terms of the search. */
interface Selection {
  readonly owner: RunOwner;
  readonly groups: readonly RunIndexGroup[];
  readonly search: Omit<RunSearchOptions, "area" | "after" | "limit">;
}

/** How many run records a search holds in memory at a time. */
const MAX_HELD_RUNS = 2_000;
/** For how many runs the owner is read at a time. */
const OWNER_CHECK_CONCURRENCY = 25;

const STATE: Field = oneOf(RUN_STATES);
const QUERY_NAMES = ["state", "prefix", "account", "allAccounts", "limit"] as const;
const COUNT_FIELDS: Readonly<Record<keyof RunQuery, Pick<Field, "expected" | "accepts">>> = {
  state: {
    expected: `${STATE.expected}, or a list of these`,
    accepts: (state) => [state].flat().every(STATE.accepts),
  },
  prefix: {
    expected: "the beginning of an id",
    accepts: (prefix) => prefix === "" || RUN_ID.accepts(prefix),
  },
  account: TEXT,
  allAccounts: BOOLEAN,
  limit: integer(1),
};
const LIST_FIELDS = { ...COUNT_FIELDS, limit: integer(1, PAGE_SIZE.most) };

/** Returns the finder of an engine's runs for one caller. */
export function runFinderOf(engine: Engine, caller: FindingCaller): RunFinder {
  return {
    async list(query = {}): Promise<RunList> {
      checkOptionNames(query, { names: [...QUERY_NAMES, "after"], of: "list" });
      checkQuery(query, LIST_FIELDS);
      return await listPage(engine, query, selectionOf(engine, query, caller));
    },
    async count(query = {}): Promise<number> {
      checkOptionNames(query, { names: QUERY_NAMES, of: "count" });
      checkQuery(query, COUNT_FIELDS);
      return await countRuns(engine, query, selectionOf(engine, query, caller));
    },
  };
}

/** Refuses an invalid value with the service's own error id, because a handler may have got that value from its caller. */
function checkQuery(query: RunQuery, fields: typeof COUNT_FIELDS): void {
  if (!isObject(query)) {
    throw new TypeError(`The query must be an object: current value is ${valueText(query)}`);
  }
  for (const name of QUERY_NAMES) {
    const { accepts, expected } = fields[name];
    if (query[name] !== undefined && !accepts(query[name])) {
      throw ownError(
        "invalid_argument",
        `${name} must be ${expected}: current value is ${valueText(query[name])}`,
      );
    }
  }
}

function selectionOf({ dependencies }: Engine, query: RunQuery, caller: FindingCaller): Selection {
  const { state = RUN_STATES, prefix = "" } = query;
  const states: readonly RunState[] = [state].flat();
  const owner = runOwnerOf(dependencies, query, caller);
  return {
    owner,
    groups: RUN_INDEX_GROUPS.filter((group) => states.some((one) => groupOfState(one) === group)),
    search: {
      prefix: prefix || undefined,
      maxScanned: Infinity,
      signal: caller.signal,
      keepId: (id) => publicId(id).startsWith(prefix) && owner.mayOwnId(id),
      // Compare the state that `status` returns. To operators, a run that was just started is `queued` instead.
      keep: (stored) => states.includes(stored.runRecord.state) && owner.mayOwn(stored),
    },
  };
}

async function listPage(
  engine: Engine,
  { limit = PAGE_SIZE.usual, after: givenCursor, allAccounts }: ListQuery,
  { owner, groups, search }: Selection,
): Promise<RunList> {
  const ownRuns: StoredRunRecord[] = [];
  let after = givenCursor === undefined ? undefined : decodeCursor(givenCursor);
  // Double the size after each search that has also found runs of other owners, so that few searches fill the page.
  for (let size = limit; ownRuns.length < limit; size = Math.min(2 * size, MAX_HELD_RUNS)) {
    const { found, next } = await findLatestRuns(engine, groups, { ...search, after, limit: size });
    ownRuns.push(...await keepOwned(found, owner, search.signal));
    after = next;
    if (after === undefined) break;
  }
  const page = ownRuns.slice(0, limit);
  const runs = await Promise.all(page.map(async (stored) => {
    const status = statusOf({ ...stored, runRecord: { ...stored.runRecord, reason: undefined } });
    const account = allAccounts ? await readStarterAccount(engine.dependencies.runs, stored) : undefined;
    return { ...status, ...account !== undefined && { account } };
  }));
  if (after === undefined && ownRuns.length <= limit) return { runs };
  // Name the last run of the page, because the search's own cursor may hold the id of another account's run.
  return { runs, next: textToBase64Url(cursorAfter(page.at(-1)!)) };
}

function decodeCursor(encoded: string): string {
  try {
    const cursor = text(fromBase64Url(encoded));
    if (/^\d{1,15}:./s.test(cursor) && isKey(cursor)) return cursor;
  } catch {
    // A text that cannot be decoded gets the same error as any other wrong cursor.
  }
  throw ownError("invalid_argument", "after must be the value next of the previous page");
}

/** Counts in the order of the ids, in which stores read many records at once. */
async function countRuns(
  engine: Engine,
  { limit = Infinity }: RunQuery,
  { owner, groups, search }: Selection,
): Promise<number> {
  let count = 0;
  let after: string | undefined;
  do {
    const batch = { ...search, after, limit: Math.min(limit, MAX_HELD_RUNS) };
    const { found, next } = await findRunsInIdOrder(engine, groups, batch) ??
      await findRuns(engine.dependencies.runs, { ...batch, area: "run" });
    count += (await keepOwned(found, owner, search.signal)).length;
    after = next;
  } while (after !== undefined && count < limit);
  return Math.min(count, limit);
}

async function keepOwned(
  found: readonly StoredRunRecord[],
  owner: RunOwner,
  signal: AbortSignal | undefined,
): Promise<StoredRunRecord[]> {
  const ownRuns: StoredRunRecord[] = [];
  for (let offset = 0; offset < found.length; offset += OWNER_CHECK_CONCURRENCY) {
    signal?.throwIfAborted();
    const batch = found.slice(offset, offset + OWNER_CHECK_CONCURRENCY);
    const isOwned = await Promise.all(batch.map((stored) => owner.owns(stored)));
    ownRuns.push(...batch.filter((_, position) => isOwned[position]));
  }
  return ownRuns;
}
