/**
 * Decides whether the gateway admits a request: it identifies the caller, and checks the caller's permission and rate
 * limit.
 *
 * @module
 */

import { ACCOUNT_ISSUER } from "../../os/auth/account_issuer.ts";
import { IGNORES_TOKEN, type Recheck } from "../../runtime/server/guard.ts";
import type { Logger, Peer } from "../../mod.ts";
import type { Clock } from "../../plugin.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";
import {
  UNKNOWN_ADDRESS,
  UNKNOWN_ADDRESS_TEXTS,
  type UnknownAddress,
  unknownAddressError,
} from "../../runtime/base/http/peer_address.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { type Rate, RateLimit } from "../../runtime/base/util/rate_limit.ts";
import { ANONYMOUS, checkSameAccount } from "./accounts.ts";
import type { Account, Authorize, AuthorizeRequest, Called } from "./authorize.ts";
import { networkOf } from "../../runtime/base/system/private_network.ts";
import { forwardedAddress, ipOf } from "./client_address.ts";
import type { Passed } from "../routing/handler.ts";
import { parseRate } from "./rate_limit.ts";
import { rememberHeaders } from "./internal/sent_headers.ts";
import { checkProxiesForRate, PROXY_HEADERS, unknownAddressOf } from "./unknown_address.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";

/** The options that decide who may call a gateway, and how often. */
export interface AdmissionOptions {
  /** Identifies the caller of a request, and checks its permission. @default {everyone may call} */
  readonly authorize?: Authorize | undefined;
  /**
   * The rate at which each client may send requests, such as `50/s`. A client is identified by its account, or by its
   * address if it has no account. @default {no limit}
   */
  readonly rate?: string | undefined;
  /** The number of proxies in front of the gateway whose `X-Forwarded-For` entries are trusted. `rate` needs it. @default {not known} */
  readonly trustedProxies?: number | undefined;
}

/** The address of a request's client, and the reason if that address may be wrong. */
interface Client {
  readonly address: string;
  readonly unknown: UnknownAddress | undefined;
}

/** A request of which only the headers are read. */
interface WithHeaders {
  readonly headers: Pick<BareRequest["headers"], "get">;
}

/** The name of the service under which keys, rules and `authorize` see a request to the site itself, such as a Hono route. */
export const SITE_NAME = "muon.api";
/** The placeholder for the method when a request that calls no method is admitted. */
export const NO_METHOD: Called["method"] = { name: "", request: null, response: null, metadata: {} };

/** What a request calls, and whether it is exempt from `authorize`. */
export interface AdmittedCall extends Called {
  readonly isAnonymous?: boolean | undefined;
  /** Whether `rate` has already counted the request. It then counts again only if it is refused. */
  readonly isCounted?: boolean | undefined;
}

/** Returns what a request to the site itself calls. */
export function callOfSite(isAnonymous: boolean | undefined): AdmittedCall {
  return { record: { name: SITE_NAME }, method: NO_METHOD, isAnonymous };
}

/** Checks the caller, the permission and the rate limit of each request to a gateway. */
export class Admission {
  /** Whether a request can be refused. */
  readonly checksCallers: boolean;
  readonly #authorize: Authorize | undefined;
  readonly #rate: Rate | undefined;
  readonly #rateLimit: RateLimit;
  readonly #trustedProxies: number | undefined;
  /** The proxy headers that are dropped from requests. Without a trusted proxy, the client itself could have set them. */
  readonly #untrustedHeaders: readonly string[];
  readonly #log: Logger | undefined;
  #hasWarnedOfTickets = false;

  /** @throws {CommandError} If `rate` is not a valid rate, or lacks `trustedProxies`. */
  constructor(options: AdmissionOptions, clock: Clock, log?: Logger) {
    const { authorize, rate, trustedProxies } = options;
    this.#trustedProxies = trustedProxies;
    this.checksCallers = (authorize ?? rate) !== undefined;
    this.#log = log;
    this.#authorize = authorize && withPublicMethods(authorize);
    this.#rate = rate === undefined ? undefined : parseRate(rate);
    this.#rateLimit = new RateLimit({ clock, id: "muon.api" });
    checkProxiesForRate(rate, trustedProxies);
    this.#untrustedHeaders = trustedProxies ? [] : PROXY_HEADERS;
  }

  /**
   * Checks a request, and returns its caller and the changes to its metadata. The result is a promise only if something
   * has to be awaited.
   *
   * @throws {MuonError} If the caller is unknown, may not call this method, or has sent too many requests.
   */
  admit(request: WithHeaders, peer: Peer, called: AdmittedCall): Passed | Promise<Passed> {
    const address = this.#addressOf(request, peer);
    const client = { address, unknown: unknownAddressOf(request.headers, peer, this.#trustedProxies) };
    const authorize = this.#authorize;
    if (authorize === undefined || called.isAnonymous) return this.#acceptCaller(client, called);
    const countAndRethrow = (error: unknown): never => {
      // Count a refused request against the rate limit of its address, to slow down the guessing of keys.
      this.#countByAddress(client);
      throw error;
    };
    const { record: { name: service }, method: { name, metadata } } = called;
    const method = metadata.member ?? name;
    const { first: readHeader, again: readRememberedHeader } = rememberHeaders((name) =>
      request.headers.get(name)
    );
    let hasPassedRecheck = false;
    const acceptAccount = (admitted: Account): Passed =>
      this.#acceptCaller(client, called, {
        caller: admitted,
        recheck: async () => {
          try {
            const currentAccount = await authorize(
              withAddress({ header: readRememberedHeader, service, method, admitted }, client),
              called,
            );
            checkSameAccount(admitted, currentAccount);
            hasPassedRecheck = true;
          } catch (error) {
            if (!hasPassedRecheck) this.#warnOfSingleUseTickets(error, { service, method });
            throw error;
          }
        },
      });
    let account: Account | Promise<Account>;
    try {
      account = authorize(withAddress({ header: readHeader, service, method }, client), called);
    } catch (error) {
      return countAndRethrow(error);
    }
    return isPromise(account) ? account.then(acceptAccount, countAndRethrow) : acceptAccount(account);
  }

  /**
   * Warns once if `authorize` refuses an open stream at its first repeated check. The likely cause is a single-use
   * ticket, which ends every stream after 4 s. Without the warning, only the client would see an error.
   */
  #warnOfSingleUseTickets(
    error: unknown,
    called: { readonly service: string; readonly method: string },
  ): void {
    const { status } = MuonError.from(error);
    if (this.#hasWarnedOfTickets || status !== "unauthenticated" && status !== "permission_denied") return;
    this.#hasWarnedOfTickets = true;
    this.#log?.warn(
      "authorize has refused an open stream at its first repeated check. If a ticket works only once, accept the " +
        "repeated checks: a function gets request.admitted, and a service gets the metadata muon-recheck",
      called,
    );
  }

  #count(client: Client, account: Account | undefined): void {
    if (account === undefined) this.#countByAddress(client);
    else if (this.#rate !== undefined) {
      this.#rateLimit.take(`account ${account.name}\n${account.metadata?.[ACCOUNT_ISSUER]}`, this.#rate);
    }
  }

  #countByAddress({ address, unknown }: Client): void {
    if (this.#rate === undefined) return;
    if (unknown === undefined) return this.#rateLimit.take(networkOf(address), this.#rate);
    this.#log?.error("rate cannot count a request", { reason: UNKNOWN_ADDRESS_TEXTS[unknown] });
    throw new MuonError("internal", "the address of the client is not known: see the log", { id: SITE_NAME });
  }

  #acceptCaller(
    client: Client,
    { isCounted }: AdmittedCall,
    { caller, recheck }: { readonly caller?: Account; readonly recheck?: Recheck } = {},
  ): Passed {
    const { address, unknown } = client;
    const account = caller === ANONYMOUS ? undefined : caller;
    if (!isCounted) this.#count(client, account);
    const added: Record<string, string> = account
      ? { ...account.metadata, "muon-account": account.name }
      : {};
    if (address !== "") added["muon-client-address"] = address;
    if (unknown !== undefined) added[UNKNOWN_ADDRESS] = unknown;
    const without = account?.secrets
      ? [...this.#untrustedHeaders, ...account.secrets]
      : this.#untrustedHeaders;
    return { address, without, added, account, recheck };
  }

  /** Returns the address of the client: the address that the outermost trusted proxy saw, or otherwise the peer's. */
  #addressOf({ headers }: WithHeaders, { address }: Peer): string {
    return forwardedAddress(headers, this.#trustedProxies ?? 0) ?? ipOf(address) ??
      address.replace(/:\d+$/, "");
  }
}

/** Completes what {@link Authorize} gets. An address that is not known throws when it is read, as `clientAddressOf` does. */
function withAddress(
  request: Omit<AuthorizeRequest, "address">,
  { address, unknown }: Client,
): AuthorizeRequest {
  if (unknown === undefined) return { ...request, address };
  return Object.defineProperty(request as AuthorizeRequest, "address", {
    get(): never {
      throw unknownAddressError(unknown);
    },
  });
}

/**
 * Lets a caller whose token is no longer valid reach the methods with `allowPublic`, such as a login.
 *
 * Wraps an {@link Authorize}: if it refuses the `authorization` header for a method that ignores tokens, it is called
 * again without that header. This admits nobody who would not be admitted without the header.
 */
function withPublicMethods(authorize: Authorize): Authorize {
  const ignoringRefusedToken: Authorize = async (request, called) => {
    try {
      return await authorize(request, called);
    } catch (error) {
      if (MuonError.from(error).status !== "unauthenticated") throw error;
      const readHeaderWithoutToken = (name: string): string | null =>
        name === "authorization" ? null : request.header(name);
      // Copy the descriptors, because a spread would drop an address that is not known.
      const copy: AuthorizeRequest = Object.create(
        Object.prototype,
        Object.getOwnPropertyDescriptors(request),
      );
      return await authorize(Object.assign(copy, { header: readHeaderWithoutToken }), called);
    }
  };
  return (request, called) =>
    called.method.metadata[IGNORES_TOKEN] === "true" && request.header("authorization") !== null
      ? ignoringRefusedToken(request, called)
      : authorize(request, called);
}
