/**
 * Editions, and the table of the changes that they make. A "row" is one change that an edition makes, and one entry of
 * the table {@link EDITION_ROWS}. A better default becomes a row if it would break a correct program. Other code calls
 * {@link applies}, and never compares years.
 *
 * An edition is frozen once it is released, and 2027 is released: a new row needs a new edition. No row
 * may move stored data, and an option that a program sets explicitly takes precedence over a row.
 *
 * @module
 */

import { valueText } from "./errors.ts";

/** A set of safe defaults that a service chooses with one option. */
export type Edition = 2027;

const EDITIONS: readonly unknown[] = [2027] satisfies Edition[];

/** The key in the metadata of an endpoint's record that holds the edition of its service. */
export const EDITION = "muon_edition";

/** A row of the table {@link EDITION_ROWS}: one change that an edition makes. */
export interface EditionRow {
  /** The first edition that makes this change. */
  readonly since: Edition;
  /**
   * Whether the start fails until the program sets an option explicitly. Otherwise the edition supplies a default, or
   * rejects a call.
   */
  readonly asks: boolean;
  /** Whether the change makes a call throw, because the affected code cannot be detected at the start. @default {false} */
  readonly refusesCall?: boolean;
  /** A text for users that says what changes, or which decision the program has left open. */
  readonly what: string;
  /**
   * A text for users that says what to write in the program: the missing option, or the code that keeps the behaviour
   * from before the edition.
   */
  readonly write: string;
}

/** All changes that editions make, by name. Each entry is called a row. */
export const EDITION_ROWS = {
  blockOnFault: {
    since: 2027,
    asks: false,
    what:
      "A fault, such as a long outage, blocks a run and undoes nothing. This includes the runs that exist.",
    write: 'To let such runs fail, write onFault: "fail".',
  },
  deliberateErrors: {
    since: 2027,
    asks: false,
    what:
      "Only a declared error, or a MuonError of your own code, undoes a new run. Any other error that the method does not " +
      "catch blocks the run. Nodes of earlier releases leave these runs to other nodes.",
    write: "To fail on such an error, catch it in the method, and throw your own MuonError.",
  },
  keysFromCause: {
    since: 2027,
    asks: false,
    what:
      "A run that an event or an idempotency key starts again after its deletion gets the same keys for its steps.",
    write: "To get new keys, pass a new idempotencyKey to start.",
  },
  longRetention: {
    since: 2027,
    asks: false,
    what: "A run is kept for 30 days after its end, as long as dead letters. Its id is in use for that time.",
    write: "To keep runs for 7 days, write retention: 604_800_000.",
  },
  repeatedStart: {
    since: 2027,
    asks: false,
    what: "A new start of a run that is canceled or has failed fails with failed_precondition.",
    write: "To begin a new run with the same id, write reuseId: true.",
  },
  renewedKeys: {
    since: 2027,
    asks: false,
    what:
      "The ttl of once begins anew with each repeat, so a blocked run that repeats its call does not run the method again.",
    write: "To run the method again, send a new key.",
  },
  ownLane: {
    since: 2027,
    asks: false,
    what: "The service gets a lane of its own. Across lanes, only events with the same key keep their order.",
    write: 'To keep one order for all events, write outbox(…, { lane: "common" }).',
  },
  expiringStream: {
    since: 2027,
    asks: false,
    what: "The stream ends when its token expires.",
    write: "To keep it open, start the service and its gateways with --auth_expired_streams keep.",
  },
  closedEdge: {
    since: 2027,
    asks: false,
    what: "Only the routes are public. Other calls need a service binding or MUON_EDGE_SECRET.",
    write: 'To let anybody call all methods, write public: "all".',
  },
  pathSpelling: {
    since: 2027,
    asks: false,
    what:
      "A number or a boolean in a path has one spelling, and an enum of protobuf needs its name. Others, such as 01, 1.0 and " +
      "on, get 400.",
    write: "To accept other spellings, take the field as a string, and convert it in the schema.",
  },
  sharedResponses: {
    since: 2027,
    asks: false,
    what:
      "A route's single value whose cache-control is public has no Vary, unless another header than Accept needs one, or the " +
      "door has typedCalls. So Hono's cache() keeps it.",
    write: 'If the response depends on Accept, write ctx.setHeader({ vary: "accept" }).',
  },
  errorsInContext: {
    since: 2027,
    asks: false,
    what:
      "In the middleware of a site, c.error has each error of a method, and not only one with the HTTP status 500.",
    write: "Let a middleware that reads c.error check c.res.status, too.",
  },
  forwardedProto: {
    since: 2027,
    asks: false,
    what:
      "If all classes of the process have the edition, c.req.url has https: behind a trusted proxy that ends TLS. A URL that " +
      "a middleware builds from it has https:, too.",
    write: "To keep http:, write forwardedProto: false in defineWeb.",
  },
  listedErrors: {
    since: 2027,
    asks: false,
    what:
      "The OpenAPI document lists 400 for a method with an input, and 401 and 403 for its guards. A client that you generate " +
      "again may report these errors by their status, and no longer as the default response.",
    write: "Check the error handling of such a client.",
  },
  sharedBy: {
    since: 2027,
    asks: true,
    what: "cached does not say who shares a response.",
    write:
      "Add by, and return all that the response depends on besides the input, such as the user, the tenant and the " +
      "language. This covers the account: by: (ctx) => JSON.stringify(accountOf(ctx)). Only for public data, return a " +
      "fixed text. The cache then starts empty.",
  },
  repeatedBy: {
    since: 2027,
    asks: true,
    what: "once does not say who may repeat a call.",
    write:
      "Add compare, and return the user, with the tenant if you have one: compare: (ctx) => accountOf(ctx)?.id. compare " +
      "keeps the stored keys. With by, a call that is retried across the deployment runs again.",
  },
  runsOfAccounts: {
    since: 2027,
    asks: true,
    what: "Users can reach the workflow, and it does not say whose runs they may read and cancel.",
    write:
      "Write perAccount: true, or perAccount: false if all callers share the runs. With true, each caller needs an account. An existing " +
      "run belongs to the account that has started it, and only operators reach a run without an account.",
  },
  scopedFirst: {
    since: 2027,
    asks: false,
    refusesCall: true,
    what:
      "first throws for a text, for a key without a scope, and as first(tx) unless the method is the only one for its " +
      "topic in a queue.",
    write:
      'For an id of your own, write first(tx, { key, scope: "NAME", adopt: true }). For the event, write first(tx), or ' +
      'where that throws, first(tx, { key: ctx.uniqueEventId!, scope: "NAME" }) with another scope in each method. These ' +
      "forms find the existing records. Neither rename nor reorder the methods for 30 days, and then remove adopt.",
  },
} as const satisfies Record<string, EditionRow>;

/** The name of a row, which is one change that an edition makes. */
export type EditionRowName = keyof typeof EDITION_ROWS;

/**
 * A service, or anything else that may name an edition. The type is any number, because a description from a later
 * release may name a later edition.
 */
export interface HasEdition {
  /** The year of the edition. @default {none} */
  readonly edition?: number | undefined;
}

/** An interceptor, a resource, a workflow or a process whose options leave some decisions to the edition. */
export interface HasEditionRows {
  /**
   * The names of the rows (the changes that an edition makes) that affect the options which the program has not set.
   * @default {none}
   */
  readonly editionRows?: readonly EditionRowName[] | undefined;
}

/** Whether the service's edition includes a row, which is one change that an edition makes. */
export function applies(row: EditionRowName, service: HasEdition | undefined): boolean {
  return (service?.edition ?? 0) >= EDITION_ROWS[row].since;
}

/**
 * Returns the lowest edition among the services of a process, or none if any service has none. It applies to features
 * that belong to the process and not to one service.
 */
export function commonEdition(services: readonly HasEdition[]): HasEdition {
  const editions = services.map(({ edition = 0 }) => edition);
  return { edition: editions.length === 0 ? undefined : Math.min(...editions) || undefined };
}

/** Returns the edition of an endpoint's service, from the metadata of the endpoint's record. */
export function editionIn(metadata: Readonly<Record<string, string>>): HasEdition {
  return { edition: Number(metadata[EDITION]) || undefined };
}

/**
 * Whether the option `edition` of a class or a definition is meant for muon. Programs may have an option of their own with this
 * name, such as `edition: "community"` or `edition: 2`.
 */
export function namesEdition({ edition }: { readonly edition?: unknown }): boolean {
  return (typeof edition === "number" || typeof edition === "string") && /^\d{4}$/.test(String(edition));
}

/** Returns what is wrong with the option `edition`, or `undefined` if it is valid. */
export function editionProblem({ edition }: { readonly edition?: unknown }): string | undefined {
  if (edition === undefined || EDITIONS.includes(edition)) return undefined;
  return `edition must be the number ${EDITIONS.join(" or ")}: current value is ${valueText(edition)}`;
}
