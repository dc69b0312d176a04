/**
 * Keeps the latest HTTP requests of the site, which its gateway or its own process has recorded.
 *
 * @module
 */

import type { RecordedRequest, Span } from "../../runtime/model/span.ts";
import { fields } from "./stats.ts";

/** How many requests are kept. */
const KEPT = 300;
/** How many accounts are kept. Calls without a request have one, too. */
const ACCOUNTS = 3_000;
/** Most characters of a text. Any program can be a node, and send anything. */
const LONGEST = 200;

/** The latest requests, and the accounts that guards have found for their calls. */
export class KeptRequests {
  /** The oldest first. */
  #requests: RecordedRequest[] = [];
  /** By trace and service, as a further call of a trace may have another account. A call's span may arrive before or after its request. */
  readonly #accounts = new Map<string, string>();

  /** Adds what a process has sent. A node sends its requests again whenever a page begins to look. */
  add(sent: unknown): void {
    const { id, start, ms, verb, path, status, service, member, account, trace } = fields(sent);
    const request: RecordedRequest = {
      id: textOf(id) ?? "",
      start: Number(start) || 0,
      ms: Number(ms) || 0,
      verb: textOf(verb) ?? "",
      path: textOf(path) ?? "",
      status: Number(status) || 0,
      service: textOf(service),
      member: textOf(member),
      account: textOf(account),
      trace: textOf(trace),
    };
    if (this.#requests.some((known) => known.id === request.id)) return;
    this.#requests = [...this.#requests, request].sort((a, b) => a.start - b.start).slice(-KEPT);
  }

  /** Notes the account of a call. */
  addAccount({ trace, service, account }: Pick<Span, "trace" | "service" | "account">): void {
    if (typeof account !== "string") return;
    this.#accounts.set(accountKey({ trace: textOf(trace), service: textOf(service) }), textOf(account)!);
    if (this.#accounts.size > ACCOUNTS) this.#accounts.delete(this.#accounts.keys().next().value!);
  }

  /** The requests, the latest first. A guard knows the user, where the gateway may only know a partner's key. */
  get latest(): readonly RecordedRequest[] {
    return this.#requests.toReversed().map((request) => ({
      ...request,
      account: this.#accounts.get(accountKey(request)) ?? request.account,
    }));
  }
}

function accountKey({ trace, service }: Pick<RecordedRequest, "trace" | "service">): string {
  return `${trace} ${service}`;
}

function textOf(value: unknown): string | undefined {
  return typeof value === "string" ? value.slice(0, LONGEST) : undefined;
}
