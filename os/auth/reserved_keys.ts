/**
 * Limits what callers of `muon.kv` can do with muon's own keys. Otherwise a rule for the store would also let them sign
 * tokens, write rules, and change settings without a trace in the audit log. The names of muon's services and
 * topics are reserved in the same way.
 *
 * @module
 */

import type { Context } from "../../runtime/model/context.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { ACCOUNT_HEADER } from "../../runtime/events/event_credentials.ts";
import type { KvChange, KvStep } from "../store/kv.ts";
import { eventIn, valueOf } from "../outbox/outbox_entries.ts";
import { accountOf } from "./allow.ts";
import { isOsService } from "./auth.ts";
import { SECRETS } from "./layout.ts";
import { OWNER } from "./owner.ts";

/** Buckets that other callers change through the service of the same name. */
const READ_ONLY = /^(muon\.(?:auth|config|router|event(?=\.edge\/)))[./]/;

/** The scope of callers whose events may name an account, as if they could write to the broker. */
const TRUSTED_PUBLISHER = "muon:publisher";

type Call = Pick<Context, "values">;

/** Whether the caller may read a key. */
export function mayRead(call: Call, key: string): boolean {
  return !key.startsWith(SECRETS) || accountOf(call) === OWNER;
}

/** @throws {MuonError} `permission_denied` if the caller may not read or write the key. */
export function checkAccess(call: Call, access: "read" | "write", key: string): void {
  if (access === "write" && key.startsWith("muon.flow/") && !mayVouch(call)) {
    throw new MuonError(
      "permission_denied",
      `A service needs the scope ${TRUSTED_PUBLISHER} to keep workflows here: a run names the account that its steps act for`,
      { id: "muon.auth" },
    );
  }
  const service = READ_ONLY.exec(key)?.[1];
  if (service === undefined || accountOf(call) === OWNER || access === "read" && mayRead(call, key)) return;
  throw new MuonError(
    "permission_denied",
    `Only the user who runs this node may ${access} ${key}. Call ${service} instead`,
    { id: "muon.auth" },
  );
}

/**
 * Checks a step that may write an event to the outbox. Returns it without an account that the caller cannot vouch for.
 *
 * @throws {MuonError} `permission_denied` if the topic is one of muon's.
 */
export function checkedEvent(call: Call & Pick<Context, "log">, step: KvStep): KvStep {
  const event = eventIn(step);
  if (event === undefined) return step;
  const header = checkedHeader(call, event.topic, event.header);
  return header === event.header ? step : { ...step, value: valueOf({ ...event, header }) };
}

/**
 * Checks an event of a caller. Returns its headers without an account that the caller cannot vouch for.
 *
 * @throws {MuonError} `permission_denied` if the topic is one of muon's.
 */
export function checkedHeader(
  call: Call & Pick<Context, "log">,
  topic: string,
  header: Readonly<Record<string, string>>,
): Readonly<Record<string, string>> {
  const caller = accountOf(call);
  checkNotReserved(call, topic);
  if (mayVouch(call)) return header;
  // Some brokers change the case of names.
  const others = Object.entries(header).filter(([name]) =>
    name.toLowerCase() !== ACCOUNT_HEADER.toLowerCase()
  );
  if (others.length === Object.keys(header).length) return header;
  call.log.warn(`the account of an event is left out: its publisher lacks the scope ${TRUSTED_PUBLISHER}`, {
    publisher: caller?.id,
    topic,
  });
  return Object.fromEntries(others);
}

function mayVouch(call: Call): boolean {
  const caller = accountOf(call);
  return caller === OWNER || caller?.scopes.includes(TRUSTED_PUBLISHER) === true;
}

/** Returns the part of a change that the caller may read, if there is any. */
export function readableChange(call: Call, change: KvChange): KvChange | undefined {
  if (change.type === "sync") {
    return {
      ...change,
      entries: change.entries.filter(({ key }) => mayRead(call, key)),
    };
  }
  return mayRead(call, change.type === "set" ? change.entry.key : change.key) ? change : undefined;
}

/**
 * Checks the name of a service or topic that a caller writes to. A false `muon.auth` would receive the secrets of others.
 *
 * @throws {MuonError} `permission_denied` if it begins with `muon.`, and the caller is not the owner.
 */
export function checkNotReserved(call: Call, name: unknown): void {
  // Some registries ignore case.
  if (typeof name !== "string" || !isOsService(name.toLowerCase()) || accountOf(call) === OWNER) return;
  throw new MuonError(
    "permission_denied",
    `Only the user who runs this node may use names that begin with "muon."`,
    { id: "muon.auth" },
  );
}
