/**
 * Stores the latest HTTP requests to the site, as recorded by the gateway or by the site's own process.
 *
 * @module
 */

import type { RecordedRequest, Span } from "../../runtime/base/model/span.ts";
import { printable } from "./internal/log_fields.ts";
import { objectOrEmpty } from "./stats.ts";

/** The most requests that are stored. */
const MAX_REQUESTS = 300;
/**
 * The most accounts that are stored. There are more accounts than requests, because calls without an HTTP request also
 * have an account.
 */
const MAX_ACCOUNTS = 3_000;
/**
 * The most characters of a text field. The limit is needed because any program can register as a node and send
 * anything.
 */
const MAX_TEXT_LENGTH = 200;
const MAX_ERROR_LENGTH = 500;

/** Stores the latest HTTP requests, and the accounts that guards identified for the calls of those requests. */
export class RequestStore {
  /** The stored requests, oldest first. */
  #requests: RecordedRequest[] = [];
  /**
   * The account of each call, by trace and service, because another call in the same trace may have a different
   * account. Accounts are stored separately, because a call's span may arrive before or after its request.
   */
  readonly #accountsByCall = new Map<string, string>();

  /**
   * Stores a request that a process has sent, unless it is a duplicate. A node sends its requests again whenever the
   * dashboard resumes polling.
   */
  add(sent: unknown): void {
    const { id, start, ms, verb, path, status, service, member, account, trace, error } = objectOrEmpty(sent);
    const request: RecordedRequest = {
      id: truncatedText(id) ?? "",
      start: Number(start) || 0,
      ms: Number(ms) || 0,
      verb: truncatedText(verb) ?? "",
      path: truncatedText(path) ?? "",
      status: Number(status) || 0,
      service: truncatedText(service),
      member: truncatedText(member),
      account: truncatedText(account),
      trace: truncatedText(trace),
      error: truncatedText(error, MAX_ERROR_LENGTH),
    };
    if (this.#requests.some((stored) => stored.id === request.id)) return;
    this.#requests = [...this.#requests, request].sort((a, b) => a.start - b.start).slice(-MAX_REQUESTS);
  }

  /** Records the account of a call. */
  addAccount({ trace, service, account }: Pick<Span, "trace" | "service" | "account">): void {
    if (typeof account !== "string") return;
    this.#accountsByCall.set(
      accountKey({ trace: truncatedText(trace), service: truncatedText(service) }),
      truncatedText(account)!,
    );
    if (this.#accountsByCall.size > MAX_ACCOUNTS) {
      this.#accountsByCall.delete(this.#accountsByCall.keys().next().value!);
    }
  }

  /**
   * The stored requests, latest first. The account from a guard takes precedence, because a guard knows the user, while
   * the gateway may know only a partner's key.
   */
  get latest(): readonly RecordedRequest[] {
    return this.#requests.toReversed().map((request) => ({
      ...request,
      account: this.#accountsByCall.get(accountKey(request)) ?? request.account,
    }));
  }
}

function accountKey({ trace, service }: Pick<RecordedRequest, "trace" | "service">): string {
  return `${trace} ${service}`;
}

function truncatedText(value: unknown, maxLength = MAX_TEXT_LENGTH): string | undefined {
  return typeof value === "string" ? printable(value.slice(0, maxLength)) : undefined;
}
