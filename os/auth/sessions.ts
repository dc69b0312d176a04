/**
 * A session consists of the tokens of one login, which are revoked together. They share the claim `sid`, and every
 * release of muon honours the revocation of a `sid`.
 *
 * @module
 */

import { valueText } from "../../runtime/base/model/errors.ts";
import type { Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { takeOptions } from "../../runtime/base/model/passed_value.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import type { AuthorOptions } from "../shared/changes.ts";
import { accountStreams } from "./internal/account_streams.ts";
import { type Account, invalidToken, type IssueOptions, type NewAccount } from "./auth.ts";
import { authenticator } from "./authenticator.ts";
import { unverifiedClaims } from "./jwt.ts";
import { provider, unsupportedByProvider } from "./internal/provider.ts";
import { newSid, sessionOf } from "./internal/session_records.ts";
import { StoreAuth } from "./internal/store.ts";

/** How the next token of a session differs from the token that is extended. */
export interface ExtendOptions {
  /** The new token's lifetime, in ms; at least 1000. @default {the same lifetime} */
  readonly ttl?: number | undefined;
  /** The new token's scopes. @default {the same scopes} */
  readonly scopes?: readonly string[] | undefined;
  /** Claims to add or replace. @default {none} */
  readonly claims?: Account["claims"] | undefined;
}

/** Options of {@link Sessions.endAll}. */
export interface EndAllOptions extends AuthorOptions {
  /** A token that stays valid, together with its session. @default {all sessions end} */
  readonly except?: string | undefined;
}

/** Logs users in and out. Each method rejects with `unimplemented` if `--auth` names a provider other than `store:`. */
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
   * Ends a session with all its tokens and streams. Any token of the session can be passed, even an expired one. A
   * token from `auth.issue` is revoked, and any other value is ignored.
   */
  end(token: string | undefined, options?: AuthorOptions): Promise<void>;
  /** Ends all sessions of the account with this id, and the tokens that `auth.issue` has made for it so far. */
  endAll(id: string, options?: EndAllOptions): Promise<void>;
}

class StoreSessions implements Sessions {
  readonly #context: ResourceContext;

  constructor(context: ResourceContext) {
    this.#context = context;
  }

  async start(input: NewAccount, options?: IssueOptions): Promise<string> {
    const account = takeOptions(input);
    checkOptionNames(account, { names: ["id", "scopes", "claims"], of: "an account", takesMore: true });
    checkOptionNames(options, { names: ["ttl"], of: "sessions.start" });
    const { clock, entropy } = this.#context.system;
    const signer = await this.#getSigner();
    const sid = newSid(entropy);
    const claims = { auth_time: Math.floor(clock.wall() / 1_000), ...account.claims, sid };
    const token = await signer.issue({ ...account, claims }, options);
    await signer.sessions.create({ account: account.id, sid }, await expiryOf(token));
    return token;
  }

  async extend(token: string | undefined, options: ExtendOptions = {}): Promise<string> {
    checkOptionNames(options, { names: ["ttl", "scopes", "claims"], of: "sessions.extend" });
    const { ttl, scopes, claims } = options;
    const signer = await this.#getSigner();
    if (token === undefined) throw invalidToken("it is missing");
    const currentAccount = await this.#context.use(authenticator).verify(token);
    const session = sessionOf(currentAccount);
    if (session === undefined) throw invalidToken("it belongs to no session; log in again");
    const newToken = await signer.issue(
      {
        id: currentAccount.id,
        scopes: scopes ?? currentAccount.scopes,
        claims: { ...currentAccount.claims, ...claims, sid: session.sid },
      },
      { ttl: ttl ?? (Number(currentAccount.claims.exp) - Number(currentAccount.claims.iat)) * 1_000 },
    );
    // Let the store decide whether the session is still open, because this process may not have learnt of a logout yet.
    if (await signer.sessions.extend(session, await expiryOf(newToken))) return newToken;
    throw invalidToken("its session has ended");
  }

  async end(token: string | undefined, options?: AuthorOptions): Promise<void> {
    checkOptionNames(options, { names: ["author"], of: "sessions.end" });
    const signer = await this.#getSigner();
    const account = await signer.signedAccount(token);
    if (account === undefined) return;
    const session = sessionOf(account);
    if (session === undefined) await signer.revoke(token!, options);
    else await signer.endSession(session, { ...options, atLeastUntil: await expiryOf(token!) });
  }

  async endAll(id: string, options: EndAllOptions = {}): Promise<void> {
    checkOptionNames(options, { names: ["except", "author"], of: "sessions.endAll" });
    const { except, author } = options;
    if (typeof id !== "string" || id === "") {
      throw new TypeError(`endAll needs the id of an account: current value is ${valueText(id)}`);
    }
    const signer = await this.#getSigner();
    // Spare only a token that is still valid, so that a token which an earlier logout has ended stays ended.
    const sparedToken = except === undefined ? undefined : await signer.inspect(except);
    await signer.logouts.add(id, sparedToken?.account.claims.jti);
    await this.#context.use(accountStreams).recheck(id);
    const exceptedSid = (await signer.signedAccount(except))?.claims.sid;
    for await (const session of signer.sessions.of(id)) {
      if (session.sid !== exceptedSid) await signer.endSession(session, { author });
    }
  }

  async #getSigner(): Promise<StoreAuth> {
    const authProvider = await this.#context.use(provider);
    if (authProvider instanceof StoreAuth) return authProvider;
    throw unsupportedByProvider("keep sessions");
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
