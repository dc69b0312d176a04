/**
 * A DNS client. muon does not use `node:dns`, which cannot be made to use TCP, and which treats a failing server
 * differently on each runtime.
 *
 * @module
 */

import process from "node:process";
import type { Dns, DnsOptions, SrvRecord } from "../../runtime/base/system/dns.ts";
import { toHex } from "../../runtime/base/util/bytes.ts";
import {
  type DnsRecord,
  type DnsResponse,
  type Question,
  TYPE,
} from "../../runtime/base/util/dns_message.ts";
import { dnsError, type DnsQueryOptions, sendDnsQuery } from "./dns_exchange.ts";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { Resolver } = process.getBuiltinModule("node:dns/promises");

/** How long a server may take at the first and the second attempt, in ms. */
const ATTEMPT_TIMEOUTS = [1_000, 2_000];
/** For how long a server is avoided after a timeout, in ms. */
const AVOID_DURATION = 30_000;
/** Response codes. Source: RFC 1035 §4.1.1. */
const RESPONSE_CODE = { success: 0, noSuchName: 3, refused: 5 } as const;

type ServerAndTransport = Pick<DnsQueryOptions, "server" | "transport">;

/**
 * Creates a DNS client for `servers`, each given as `ip:port`. If the list is empty, the machine's DNS servers are
 * used.
 */
export function createDns(servers: readonly string[], options: DnsOptions = {}): Dns {
  return new DnsClient(servers.length > 0 ? servers : serversOfMachine(), options);
}

function serversOfMachine(): readonly string[] {
  try {
    return new Resolver().getServers();
  } catch {
    // Fall back to /etc/resolv.conf: Deno reveals the servers only with --allow-sys.
    const text = process.getBuiltinModule("node:fs").readFileSync("/etc/resolv.conf", "utf8");
    return [...text.matchAll(/^nameserver\s+([^\s#;]+)/gm)].map((match) => match[1]!);
  }
}

class DnsClient implements Dns {
  readonly #servers: readonly string[];
  readonly #options: DnsOptions;
  /** The time of each server's last timeout. */
  readonly #lastTimeoutAt = { udp: new Map<string, number>(), tcp: new Map<string, number>() };
  #abortController = new AbortController();

  constructor(servers: readonly string[], options: DnsOptions) {
    this.#servers = servers;
    this.#options = options;
  }

  async services(name: string): Promise<readonly SrvRecord[]> {
    const records = await this.#query({ name, type: TYPE.SRV });
    return records.filter((record) => record.type === TYPE.SRV)
      .map(({ target, port, priority, weight }) => ({ name: target, port, priority, weight }));
  }

  async addresses(name: string, family: 4 | 6): Promise<readonly string[]> {
    const type = family === 4 ? TYPE.A : TYPE.AAAA;
    const records = await this.#query({ name, type });
    return records.flatMap((record) => record.type === type ? [textOfIp(record.address)] : []);
  }

  cancel(): void {
    this.#abortController.abort(dnsError("ECANCELLED"));
    this.#abortController = new AbortController();
  }

  /** Queries the servers in turn, and returns the answer records of the first server that gives a usable response. */
  async #query(question: Question): Promise<readonly DnsRecord[]> {
    const { signal } = this.#abortController;
    const rankOf = (server: string): number => Number(this.#isAvoided({ server, transport: "udp" }));
    const servers = new Set(this.#servers.toSorted((a, b) => rankOf(a) - rankOf(b)));
    let queryError: unknown;
    for (const timeout of ATTEMPT_TIMEOUTS) {
      for (const server of servers) {
        try {
          return await this.#queryServer(question, { server, timeout, signal });
        } catch (error) {
          queryError = error;
          if (!isTimeout(error)) servers.delete(server);
        }
      }
    }
    throw queryError ?? dnsError("ENOSERVER");
  }

  /**
   * Queries one server over UDP. If the answer is a list, repeats the query over TCP, because Consul cuts a list to
   * three records over UDP without marking the response as truncated.
   */
  async #queryServer(
    question: Question,
    options: Omit<DnsQueryOptions, "transport">,
  ): Promise<readonly DnsRecord[]> {
    const { answers, truncated } = await this.#exchange(question, { ...options, transport: "udp" });
    const tcpOptions = { ...options, transport: "tcp" } as const;
    const isList = answers.length > (question.type === TYPE.SRV ? 0 : 1);
    if (!truncated && (!isList || this.#isAvoided(tcpOptions))) return answers;
    try {
      const tcpResponse = await this.#exchange(question, tcpOptions);
      if (tcpResponse.truncated) throw dnsError("EMSGSIZE");
      return tcpResponse.answers;
    } catch (error) {
      if (truncated || options.signal.aborted) throw error;
      this.#options.onUnconfirmed?.(options.server, error);
      return answers;
    }
  }

  async #exchange(question: Question, options: DnsQueryOptions): Promise<DnsResponse> {
    const response = await sendDnsQuery(question, options).catch((error) => {
      if (isTimeout(error)) this.#lastTimeoutAt[options.transport].set(options.server, performance.now());
      throw error;
    });
    if (response.code === RESPONSE_CODE.success || response.code === RESPONSE_CODE.noSuchName) {
      return response;
    }
    throw dnsError(response.code === RESPONSE_CODE.refused ? "EREFUSED" : "ESERVFAIL");
  }

  #isAvoided({ server, transport }: ServerAndTransport): boolean {
    return performance.now() - (this.#lastTimeoutAt[transport].get(server) ?? -Infinity) < AVOID_DURATION;
  }
}

function isTimeout(error: unknown): boolean {
  return Object(error).code === "ETIMEOUT";
}

function textOfIp(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join(".");
  // Use `URL` to get the shortest notation of an IPv6 address.
  return new URL(`http://[${toHex(bytes).match(/.{4}/g)!.join(":")}]`).hostname.slice(1, -1);
}
