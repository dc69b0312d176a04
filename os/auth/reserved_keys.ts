/**
 * Limits what callers of `muon.kv` can do with muon's own keys. Otherwise a rule for the store would also let them sign
 * tokens, write rules, and change settings without a trace in the audit log. The names of muon's services and
 * topics are reserved in the same way.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { ACCOUNT_HEADER } from "../../runtime/events/credentials.ts";
import type { KvChange, KvStep } from "../store/kv.ts";
import { encodeOutboxEntry, outboxEventOfStep } from "../outbox/outbox_entries.ts";
import { accountOf } from "./allow.ts";
import { isOsService } from "./auth.ts";
import { SECRETS_PREFIX } from "./layout.ts";
import { OWNER } from "./owner.ts";

/**
 * Matches the keys of buckets that only the owner may write directly. Other callers must use the service with the
 * bucket's name.
 */
const RESERVED_BUCKET = /^(muon\.(?:auth|config|router|event(?=\.edge\/)))[./]/;

/**
 * The scope that allows a caller to publish events that name an account, as if the caller could write to the broker
 * directly.
 */
const TRUSTED_PUBLISHER_SCOPE = "muon:publisher";

type Call = Pick<Context, "values">;

/** Whether the caller may read a key. */
export function mayRead(call: Call, key: string): boolean {
  return !key.startsWith(SECRETS_PREFIX) || accountOf(call) === OWNER;
}

/** @throws {MuonError} `permission_denied` if the caller may not read or write the key. */
export function checkAccess(call: Call, access: "read" | "write", key: string): void {
  if (access === "write" && key.startsWith("muon.flow/") && !isTrustedPublisher(call)) {
    throw new MuonError(
      "permission_denied",
      `A service needs the scope ${TRUSTED_PUBLISHER_SCOPE} to keep workflows here: a run names the account that its steps act for`,
      { id: "muon.auth" },
    );
  }
  const service = RESERVED_BUCKET.exec(key)?.[1];
  if (service === undefined || accountOf(call) === OWNER || access === "read" && mayRead(call, key)) return;
  throw new MuonError(
    "permission_denied",
    `Only the user who runs this node may ${access} ${key}. Call ${service} instead`,
    { id: "muon.auth" },
  );
}

/**
 * Checks a store step that may write an event to the outbox. Removes the event's account, unless the caller is the
 * owner or a trusted publisher.
 *
 * @throws {MuonError} `permission_denied` if the topic is reserved for muon.
 */
export function checkedEvent(call: Call & Pick<Context, "log">, step: KvStep): KvStep {
  const event = outboxEventOfStep(step);
  if (event === undefined) return step;
  const headers = checkedHeader(call, event.topic, event.header);
  return headers === event.header
    ? step
    : { ...step, value: encodeOutboxEntry({ ...event, header: headers }) };
}

/**
 * Checks an event that a caller publishes, and returns its headers. Removes the account header, unless the caller is
 * the owner or a trusted publisher.
 *
 * @throws {MuonError} `permission_denied` if the topic is reserved for muon.
 */
export function checkedHeader(
  call: Call & Pick<Context, "log">,
  topic: string,
  header: Readonly<Record<string, string>>,
): Readonly<Record<string, string>> {
  const caller = accountOf(call);
  checkNotReserved(call, topic);
  if (isTrustedPublisher(call)) return header;
  // Compare without case, because some brokers change the case of header names.
  const headersWithoutAccount = Object.entries(header).filter(([name]) =>
    name.toLowerCase() !== ACCOUNT_HEADER.toLowerCase()
  );
  if (headersWithoutAccount.length === Object.keys(header).length) return header;
  call.log.warn(
    `the account of an event is left out: its publisher lacks the scope ${TRUSTED_PUBLISHER_SCOPE}`,
    {
      publisher: caller?.id,
      topic,
    },
  );
  return Object.fromEntries(headersWithoutAccount);
}

function isTrustedPublisher(call: Call): boolean {
  const caller = accountOf(call);
  return caller === OWNER || caller?.scopes.includes(TRUSTED_PUBLISHER_SCOPE) === true;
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
 * Checks the name of a service or topic that a caller writes to. Names that begin with `muon.` are reserved: a fake
 * `muon.auth` service would receive other callers' secrets.
 *
 * @throws {MuonError} `permission_denied` if the name begins with `muon.`, and the caller is not the owner.
 */
export function checkNotReserved(call: Call, name: unknown): void {
  // Check the name in lower case, because some registries ignore case.
  if (typeof name !== "string" || !isOsService(name.toLowerCase()) || accountOf(call) === OWNER) return;
  throw new MuonError(
    "permission_denied",
    `Only the user who runs this node may use names that begin with "muon."`,
    { id: "muon.auth" },
  );
}
