/**
 * Validates the request of an operator.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { isObject } from "../../../runtime/base/model/record/record.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import {
  BOOLEAN,
  checked,
  type Field,
  fields,
  integer,
  listOf,
  matching,
  oneOf,
  optional,
  TEXT,
} from "../../shared/fields.ts";
import { isKey } from "../../store/names.ts";
import { LISTED_STATES } from "../flow.ts";
import type { ChildNotice } from "../remote/messages.ts";
import { WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import { CALL_TAG, RUN_ID } from "../internal/schemas.ts";
import {
  BULK_ACTIONS,
  MAX_CHANGED_RUNS,
  type OperatorRequest,
  PAGE_SIZE,
  PAUSE_ACTIONS,
  RUN_CHANGING_ACTIONS,
} from "./messages.ts";

/** Validates the id under which a run is stored. That id is longer than a caller's id if the run belongs to an account. */
const STORED_ID: Field = { ...RUN_ID, accepts: (id) => isKey(id) && utf8(id).length <= 161 };

/**
 * Validates a paging cursor, which is a stored run id. In a list of the latest runs, the id is preceded by the run's
 * start time.
 */
const CURSOR_FIELD: Field = {
  ...STORED_ID,
  accepts: (after) =>
    STORED_ID.accepts(typeof after === "string" ? after.replace(/^\d{1,15}:(?=.)/s, "") : after),
};

const SELECTED_RUN: Field = {
  expected: "a run that the action select has returned",
  json: { type: "object" },
  accepts: (run) => isObject(run) && STORED_ID.accepts(run.id) && typeof run.mark === "number",
};

const REQUEST_SCHEMA = fields<OperatorRequest>({
  action: oneOf([
    "summary",
    "list",
    "show",
    "export",
    "select",
    "index",
    "failures",
    "orphans",
    "retried",
    ...RUN_CHANGING_ACTIONS,
    ...PAUSE_ACTIONS,
  ]),
  id: optional(STORED_ID),
  prefix: optional(RUN_ID),
  state: optional(oneOf(LISTED_STATES)),
  step: optional(TEXT),
  group: optional(matching(/^[\da-f]{8}$/, "the 8 characters that name a group of failures")),
  account: optional(TEXT),
  olderThan: optional(integer(0, Number.MAX_SAFE_INTEGER)),
  after: optional(CURSOR_FIELD),
  latest: optional(BOOLEAN),
  limit: optional(integer(1, PAGE_SIZE.most)),
  exact: optional(BOOLEAN),
  noEffect: optional(BOOLEAN),
  force: optional(BOOLEAN),
  for: optional(oneOf(BULK_ACTIONS)),
  runs: optional(listOf(SELECTED_RUN, MAX_CHANGED_RUNS)),
  served: optional(listOf(TEXT, 100_000)),
});

const NOTICE_SCHEMA = fields<ChildNotice & { readonly action: string }>({
  action: TEXT,
  id: STORED_ID,
  call: CALL_TAG,
  ended: optional(integer(0)),
});

/**
 * Validates an operator's request, and returns it.
 *
 * @throws {MuonError} The error of {@link invalidRequestError}, if a field is invalid.
 */
export function parseOperatorRequest(input: unknown): OperatorRequest {
  try {
    return checked(REQUEST_SCHEMA, input, "request");
  } catch (error) {
    const { detail, details } = MuonError.from(error);
    throw invalidRequestError(detail, details);
  }
}

/**
 * Validates the notice of a child in another service, and returns it.
 *
 * @throws {MuonError} `invalid_argument`, if a field is invalid.
 */
export function parseChildNotice(input: unknown): ChildNotice {
  return checked(NOTICE_SCHEMA, input, "notice");
}

/** Returns the error for an invalid request. */
export function invalidRequestError(detail: string, details: MuonError["details"] = []): MuonError {
  return new MuonError("invalid_argument", detail, { id: WORKFLOW_ERROR_ID, details });
}
