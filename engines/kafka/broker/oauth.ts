/**
 * Access tokens for SASL/OAUTHBEARER, from the grant `client_credentials` of OAuth 2 (RFC 6749, section 4.4).
 *
 * @module
 */

import { type Failure, reasonOf } from "../../../runtime/engine_support/errors.ts";
import { abortAfter, type Clock } from "../../../runtime/system/clock.ts";
import { toBase64, utf8 } from "../../../runtime/util/bytes.ts";
import type { OAuthClient } from "./address.ts";
import { KafkaError } from "./connections.ts";

/** How long the provider may take, in ms. The package allows 5 s for a connection and its login together. */
const TIMEOUT = 4_000;
/** For which part of its lifetime a token is reused. Connections log in again at 80 %, and need a new token then. */
const REUSE = 0.5;

/** Options of {@link AccessTokens}. */
export interface AccessTokensOptions {
  /** Times the requests and the tokens. */
  readonly clock: Clock;
  /** Kafka's servers, for errors. */
  readonly servers: string;
  /** Sends the requests. */
  readonly fetch: typeof globalThis.fetch;
}

/** Gives all connections of a broker the same token, and replaces the token before it expires. */
export class AccessTokens {
  readonly #client: OAuthClient;
  readonly #options: AccessTokensOptions;
  #known: { readonly token: string; readonly until: number } | undefined;
  #pending: Promise<string> | undefined;

  constructor(client: OAuthClient, options: AccessTokensOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Returns a token. Rejects with a {@link KafkaError} if the provider gives none. */
  readonly get = (): Promise<string> => {
    const known = this.#known;
    if (known !== undefined && this.#options.clock.now() < known.until) return Promise.resolve(known.token);
    return this.#pending ??= this.#renew().finally(() => this.#pending = undefined);
  };

  async #renew(): Promise<string> {
    const began = this.#options.clock.now();
    const { status, body } = await this.#request();
    const { access_token: token, expires_in: seconds, error } = fieldsOf(body);
    if (status === 200 && typeof token === "string" && token !== "") {
      this.#known = { token, until: began + REUSE * 1_000 * (Number(seconds) || 0) };
      return token;
    }
    // Only the code is shown, because a description may repeat the secret.
    const code = typeof error === "string" && /^[a-z]+(_[a-z]+){1,3}$/.test(error) ? ` (${error})` : "";
    throw this.#error(status >= 500 || status === 429 ? "unreachable" : "login", `status ${status}${code}`);
  }

  async #request(): Promise<{ readonly status: number; readonly body: string }> {
    const { clock, fetch } = this.#options;
    const { url, id, secret, scope } = this.#client;
    const login = toBase64(utf8(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`));
    using late = abortAfter(clock, TIMEOUT);
    try {
      const response = await fetch(url, {
        method: "POST",
        headers: { authorization: `Basic ${login}`, accept: "application/json" },
        body: new URLSearchParams({ grant_type: "client_credentials", ...scope !== undefined && { scope } }),
        redirect: "manual",
        signal: late.signal,
      });
      return { status: response.status, body: await response.text() };
    } catch (error) {
      const reason = late.signal.aborted ? `no response within ${TIMEOUT / 1_000} s` : reasonOf(error);
      throw this.#error("unreachable", reason);
    }
  }

  #error(failure: Failure, reason: string): KafkaError {
    const { url, id } = this.#client;
    const { servers } = this.#options;
    return new KafkaError(failure, `${new URL(url).origin} gave "${id}" no access token: ${reason}`, {
      servers,
    });
  }
}

function fieldsOf(json: string): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(json));
  } catch {
    return {};
  }
}
