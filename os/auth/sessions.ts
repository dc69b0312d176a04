/**
 * Sessions: the tokens of one login, which end together. They share the claim `sid`, whose revocation all releases honour.
 *
 * @module
 */

import { valueText } from "../../runtime/model/errors.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { takeOptions } from "../../runtime/model/passed_value.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import type { AuthorOptions } from "../changes.ts";
import { type Account, invalidToken, type IssueOptions, type NewAccount } from "./auth.ts";
import { authenticator } from "./authenticator.ts";
import { unverifiedClaims } from "./jwt.ts";
import { provider, unsupported } from "./provider.ts";
import { newSid, sessionOf } from "./session_records.ts";
import { StoreAuth } from "./store.ts";

/** How the next token of a session differs from the token that is extended. */
export interface ExtendOptions {
  /** Time after which it expires, in ms; at least 1000. @default {the same lifetime} */
  readonly ttl?: number | undefined;
  /** Its scopes. @default {the same scopes} */
  readonly scopes?: readonly string[] | undefined;
  /** Claims to add or replace. @default {none} */
  readonly claims?: Account["claims"] | undefined;
}

/** Options of {@link Sessions.endAll}. */
export interface EndAllOptions extends AuthorOptions {
  /** A token whose session stays. @default {all sessions end} */
  readonly except?: string | undefined;
}

/** Logs users in and out. Each method rejects with `unimplemented` if `--auth` names another provider than `store:`. */
export interface Sessions {
  /** Starts a session, and returns its first token. The session lasts until its last token expires. */
  start(account: NewAccount, options?: IssueOptions): Promise<string>;
  /**
   * Returns a further token of the same session. Earlier tokens stay valid until they expire.
   *
   * @throws {MuonError} `unauthenticated` if the token is missing, is not valid, or belongs to no session.
   */
  extend(token: string | undefined, options?: ExtendOptions): Promise<string>;
  /**
   * Ends a session with all its tokens and streams. Any of its tokens will do, also an expired token. A token of
   * `auth.issue` is revoked, and anything else is ignored.
   */
  end(token: string | undefined, options?: AuthorOptions): Promise<void>;
  /** Ends all sessions of the account with this id. Tokens of `auth.issue` belong to no session, and stay valid. */
  endAll(id: string, options?: EndAllOptions): Promise<void>;
}

class StoreSessions implements Sessions {
  readonly #context: ResourceContext;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  async start(given: NewAccount, options?: IssueOptions): Promise<string> {
    const account = takeOptions(given);
    warnOfNames(account, { names: ["id", "scopes", "claims"], of: "an account", takesMore: true });
    warnOfNames(options, { names: ["ttl"], of: "sessions.start" });
    const { clock, entropy } = this.#context.system;
    const signer = await this.#signer();
    const sid = newSid(entropy);
    const claims = { auth_time: Math.floor(clock.wall() / 1_000), ...account.claims, sid };
    const token = await signer.issue({ ...account, claims }, options);
    await signer.sessions.create({ account: account.id, sid }, await expiryOf(token));
    return token;
  }

  async extend(token: string | undefined, options: ExtendOptions = {}): Promise<string> {
    warnOfNames(options, { names: ["ttl", "scopes", "claims"], of: "sessions.extend" });
    const { ttl, scopes, claims } = options;
    const signer = await this.#signer();
    if (token === undefined) throw invalidToken("it is missing");
    const old = await this.#context.use(authenticator).verify(token);
    const session = sessionOf(old);
    if (session === undefined) throw invalidToken("it belongs to no session; log in again");
    const next = await signer.issue(
      { id: old.id, scopes: scopes ?? old.scopes, claims: { ...old.claims, ...claims, sid: session.sid } },
      { ttl: ttl ?? (Number(old.claims.exp) - Number(old.claims.iat)) * 1_000 },
    );
    // This process may not have heard of a logout yet, so the store decides.
    if (await signer.sessions.extend(session, await expiryOf(next))) return next;
    throw invalidToken("its session has ended");
  }

  async end(token: string | undefined, options?: AuthorOptions): Promise<void> {
    warnOfNames(options, { names: ["author"], of: "sessions.end" });
    const signer = await this.#signer();
    const account = await signer.signedAccount(token);
    if (account === undefined) return;
    const session = sessionOf(account);
    if (session === undefined) await signer.revoke(token!, options);
    else await signer.endSession(session, { ...options, atLeastUntil: await expiryOf(token!) });
  }

  async endAll(id: string, options: EndAllOptions = {}): Promise<void> {
    warnOfNames(options, { names: ["except", "author"], of: "sessions.endAll" });
    const { except, author } = options;
    if (typeof id !== "string" || id === "") {
      throw new TypeError(`endAll needs the id of an account: current value is ${valueText(id)}`);
    }
    const signer = await this.#signer();
    const kept = (await signer.signedAccount(except))?.claims.sid;
    for await (const session of signer.sessions.of(id)) {
      if (session.sid !== kept) await signer.endSession(session, { author });
    }
  }

  async #signer(): Promise<StoreAuth> {
    const chosen = await this.#context.use(provider);
    if (chosen instanceof StoreAuth) return chosen;
    throw unsupported("keep sessions");
  }
}

async function expiryOf(token: string): Promise<number> {
  return Number((await unverifiedClaims(token)).exp) * 1_000;
}

/**
 * Starts, extends and ends the sessions of users.
 *
 * @example
 * ```ts
 * setTokenCookie(ctx, await ctx.use(sessions).start({ id: "ada" }));
 * await ctx.use(sessions).end(tokenOf(ctx));
 * ```
 */
export const sessions: Resource<Sessions> = {
  name: "sessions",
  open: (context) => new StoreSessions(context),
};
