/**
 * Decides whether the gateway lets a request in: who sends it, what they may call, and how often.
 *
 * @module
 */

import type { Logger, Peer } from "../../mod.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Clock } from "../../plugin.ts";
import type { Recheck } from "../../runtime/server/rechecks.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { RateLimit } from "../../runtime/util/rate_limit.ts";
import { ANONYMOUS, checkSameAccount } from "./accounts.ts";
import type { Account, Authorize, Called } from "./authorize.ts";
import { forwardedAddress, ipOf, networkOf } from "./client_address.ts";
import type { Passed } from "../routing/handler.ts";
import { withPublicMethods } from "./public_methods.ts";
import { parseRate } from "./rate_limit.ts";
import { rememberHeaders } from "./sent_headers.ts";

/** Who may call a gateway. */
export interface AdmissionOptions {
  /** Finds out who calls. @default {everyone may call} */
  readonly authorize?: Authorize | undefined;
  /** Requests that each client may send, such as `50/s`. A client is an account, else an address. @default {no limit} */
  readonly rate?: string | undefined;
  /** Number of proxies in front, whose `X-Forwarded-For` is trusted. @default {0} */
  readonly trustedProxies?: number;
}

/** A request of which only the headers are read. */
interface WithHeaders {
  readonly headers: Pick<BareRequest["headers"], "get">;
}

/** The headers in which a proxy says who the client is. */
export const PROXY_HEADERS: readonly string[] = ["forwarded", "x-forwarded-for", "x-real-ip"];

/** Checks the requests of a gateway. */
export class Admission {
  readonly #authorize: Authorize | undefined;
  readonly #rate: RateLimit | undefined;
  readonly #trustedProxies: number;
  /** Headers in which only a proxy can say who the client is. */
  readonly #untrusted: readonly string[];
  readonly #log: Logger | undefined;
  #hasHinted = false;

  /** @throws {CommandError} If `rate` is wrong. */
  constructor({ authorize, rate, trustedProxies = 0 }: AdmissionOptions, clock: Clock, log?: Logger) {
    this.#log = log;
    this.#authorize = authorize && withPublicMethods(authorize);
    this.#rate = rate === undefined ? undefined : new RateLimit(parseRate(rate), { clock, id: "muon.api" });
    this.#trustedProxies = trustedProxies;
    this.#untrusted = trustedProxies > 0 ? [] : PROXY_HEADERS;
  }

  /**
   * Returns which headers a request passes on, without a promise if nothing has to be awaited.
   *
   * @throws {MuonError} If the caller is not known, may not call this, or has sent too many requests.
   */
  admit(request: WithHeaders, peer: Peer, called: Called): Passed | Promise<Passed> {
    const address = this.#addressOf(request, peer);
    const authorize = this.#authorize;
    if (authorize === undefined) return this.#pass(address);
    const failed = (error: unknown): never => {
      // Who guesses keys is limited by address.
      this.#rate?.take(networkOf(address));
      throw error;
    };
    const { record: { name: service }, method: { name, metadata } } = called;
    const method = metadata.member ?? name;
    const { first, again } = rememberHeaders((name) => request.headers.get(name));
    let hasPassedAgain = false;
    const pass = (admitted: Account): Passed =>
      this.#pass(address, admitted, async () => {
        try {
          const current = await authorize({ header: again, address, service, method, admitted }, called);
          checkSameAccount(admitted, current);
          hasPassedAgain = true;
        } catch (error) {
          if (!hasPassedAgain) this.#hintAtTickets(error, { service, method });
          throw error;
        }
      });
    let account: Account | Promise<Account>;
    try {
      account = authorize({ header: first, address, service, method }, called);
    } catch (error) {
      return failed(error);
    }
    return isPromise(account) ? account.then(pass, failed) : pass(account);
  }

  /** A ticket that works once ends every stream after 4 s, and only the client would see an error. */
  #hintAtTickets(error: unknown, called: { readonly service: string; readonly method: string }): void {
    const { status } = MuonError.from(error);
    if (this.#hasHinted || status !== "unauthenticated" && status !== "permission_denied") return;
    this.#hasHinted = true;
    this.#log?.warn(
      "authorize has refused an open stream at its first repeated check. If a ticket works only once, accept the " +
        "repeated checks: a function gets request.admitted, and a service gets the metadata muon-recheck",
      called,
    );
  }

  #pass(address: string, caller?: Account, recheck?: Recheck): Passed {
    const account = caller === ANONYMOUS ? undefined : caller;
    this.#rate?.take(account === undefined ? networkOf(address) : `account ${account.name}`);
    return {
      address,
      without: [...this.#untrusted, ...account?.secrets ?? []],
      added: {
        ...account && { ...account.metadata, "muon-account": account.name },
        ...address !== "" && { "muon-client-address": address },
      },
      account,
      recheck,
    };
  }

  /** The address of the client, as the outermost trusted proxy saw it. */
  #addressOf({ headers }: WithHeaders, { address }: Peer): string {
    return forwardedAddress(headers, this.#trustedProxies) ?? ipOf(address) ?? address.replace(/:\d+$/, "");
  }
}
