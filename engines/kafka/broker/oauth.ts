/**
 * Access tokens for SASL/OAUTHBEARER, from the grant `client_credentials` of OAuth 2 (RFC 6749, section 4.4).
 *
 * @module
 */

import { type EngineFailure, reasonOf } from "../../../runtime/base/system/server_errors.ts";
import { abortAfter, type Clock } from "../../../runtime/base/system/clock.ts";
import { toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";
import type { OAuthClient } from "./address.ts";
import { KafkaError } from "./connections.ts";

/** How long a token request may take, in ms. The Kafka package allows 5 s for connecting and logging in together. */
const TOKEN_REQUEST_TIMEOUT = 4_000;
/**
 * The fraction of a token's lifetime during which the token is reused. Connections log in again at 80 % of the
 * lifetime, and need a new token then.
 */
const TOKEN_REUSE_FRACTION = 0.5;

/** Options of {@link AccessTokens}. */
export interface AccessTokensOptions {
  /** The clock for request timeouts and token expiry. */
  readonly clock: Clock;
  /** The addresses of the Kafka servers, for error messages. */
  readonly servers: string;
  /** The `fetch` function that sends the token requests. */
  readonly fetch: typeof globalThis.fetch;
}

/** Gives all connections of a broker the same token, and replaces the token before it expires. */
export class AccessTokens {
  readonly #client: OAuthClient;
  readonly #options: AccessTokensOptions;
  #cachedToken: { readonly token: string; readonly until: number } | undefined;
  #pendingRenewal: Promise<string> | undefined;

  constructor(client: OAuthClient, options: AccessTokensOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Returns a token. Rejects with a {@link KafkaError} if the provider gives none. */
  readonly get = (): Promise<string> => {
    const cachedToken = this.#cachedToken;
    if (cachedToken !== undefined && this.#options.clock.now() < cachedToken.until) {
      return Promise.resolve(cachedToken.token);
    }
    return this.#pendingRenewal ??= this.#renewToken().finally(() => this.#pendingRenewal = undefined);
  };

  async #renewToken(): Promise<string> {
    const startedAt = this.#options.clock.now();
    const { status, body } = await this.#request();
    const { access_token: token, expires_in: seconds, error } = parseJsonFields(body);
    if (status === 200 && typeof token === "string" && token !== "") {
      this.#cachedToken = { token, until: startedAt + TOKEN_REUSE_FRACTION * 1_000 * (Number(seconds) || 0) };
      return token;
    }
    // Include only the error code in the message, because the provider's error description may repeat the secret.
    const errorCodeSuffix = typeof error === "string" && /^[a-z]+(_[a-z]+){1,3}$/.test(error)
      ? ` (${error})`
      : "";
    throw this.#error(
      status >= 500 || status === 429 ? "unreachable" : "login",
      `status ${status}${errorCodeSuffix}`,
    );
  }

  async #request(): Promise<{ readonly status: number; readonly body: string }> {
    const { clock, fetch } = this.#options;
    const { url, id, secret, scope } = this.#client;
    const basicCredentials = toBase64(utf8(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`));
    using timeout = abortAfter(clock, TOKEN_REQUEST_TIMEOUT);
    try {
      const response = await fetch(url, {
        method: "POST",
        headers: { authorization: `Basic ${basicCredentials}`, accept: "application/json" },
        body: new URLSearchParams({ grant_type: "client_credentials", ...scope !== undefined && { scope } }),
        redirect: "manual",
        signal: timeout.signal,
      });
      return { status: response.status, body: await response.text() };
    } catch (error) {
      const reason = timeout.signal.aborted
        ? `no response within ${TOKEN_REQUEST_TIMEOUT / 1_000} s`
        : reasonOf(error);
      throw this.#error("unreachable", reason);
    }
  }

  #error(failure: EngineFailure, reason: string): KafkaError {
    const { url, id } = this.#client;
    const { servers } = this.#options;
    return new KafkaError(failure, `${new URL(url).origin} gave "${id}" no access token: ${reason}`, {
      servers,
    });
  }
}

function parseJsonFields(json: string): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(json));
  } catch {
    return {};
  }
}
