/**
 * A DNS client. `node:dns` cannot be told to use TCP, and the runtimes differ in how it treats a server that fails.
 *
 * @module
 */

import process from "node:process";
import type { Dns, DnsOptions, SrvRecord } from "../../runtime/system/dns.ts";
import { toHex } from "../../runtime/util/bytes.ts";
import { type DnsRecord, type DnsResponse, type Question, TYPE } from "../../runtime/util/dns_message.ts";
import { dnsError, exchange, type ExchangeOptions } from "./dns_exchange.ts";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const { Resolver } = process.getBuiltinModule("node:dns/promises");

/** How long a server may take at the first and the second attempt, in ms. */
const TIMEOUTS = [1_000, 2_000];
/** For how long a server is avoided after a timeout, in ms. */
const AVOIDED = 30_000;
/** Response codes. Source: RFC 1035 §4.1.1. */
const CODE = { success: 0, noSuchName: 3, refused: 5 } as const;

type Route = Pick<ExchangeOptions, "server" | "over">;

/** Creates a client of these servers, each `ip:port`; without any, of the machine's. */
export function createDns(servers: readonly string[], options: DnsOptions = {}): Dns {
  return new DnsClient(servers.length > 0 ? servers : serversOfMachine(), options);
}

function serversOfMachine(): readonly string[] {
  try {
    return new Resolver().getServers();
  } catch {
    // Deno tells them only with --allow-sys.
    const text = process.getBuiltinModule("node:fs").readFileSync("/etc/resolv.conf", "utf8");
    return [...text.matchAll(/^nameserver\s+([^\s#;]+)/gm)].map((match) => match[1]!);
  }
}

class DnsClient implements Dns {
  readonly #servers: readonly string[];
  readonly #options: DnsOptions;
  /** The time of each server's last timeout. */
  readonly #timeouts = { udp: new Map<string, number>(), tcp: new Map<string, number>() };
  #canceling = new AbortController();

  constructor(servers: readonly string[], options: DnsOptions) {
    this.#servers = servers;
    this.#options = options;
  }

  async services(name: string): Promise<readonly SrvRecord[]> {
    const records = await this.#ask({ name, type: TYPE.SRV });
    return records.filter((record) => record.type === TYPE.SRV)
      .map(({ target, port, priority, weight }) => ({ name: target, port, priority, weight }));
  }

  async addresses(name: string, family: 4 | 6): Promise<readonly string[]> {
    const type = family === 4 ? TYPE.A : TYPE.AAAA;
    const records = await this.#ask({ name, type });
    return records.flatMap((record) => record.type === type ? [textOfIp(record.address)] : []);
  }

  cancel(): void {
    this.#canceling.abort(dnsError("ECANCELLED"));
    this.#canceling = new AbortController();
  }

  /** Returns the answers of the first server that can tell. */
  async #ask(question: Question): Promise<readonly DnsRecord[]> {
    const { signal } = this.#canceling;
    const rank = (server: string): number => Number(this.#isAvoided({ server, over: "udp" }));
    const servers = new Set(this.#servers.toSorted((a, b) => rank(a) - rank(b)));
    let failure: unknown;
    for (const timeout of TIMEOUTS) {
      for (const server of servers) {
        try {
          return await this.#askServer(question, { server, timeout, signal });
        } catch (error) {
          failure = error;
          if (!isTimeout(error)) servers.delete(server);
        }
      }
    }
    throw failure ?? dnsError("ENOSERVER");
  }

  /** Consul cuts a list to three records over UDP, and does not say so. Therefore, each list is read again over TCP. */
  async #askServer(
    question: Question,
    options: Omit<ExchangeOptions, "over">,
  ): Promise<readonly DnsRecord[]> {
    const { answers, truncated } = await this.#exchange(question, { ...options, over: "udp" });
    const tcp = { ...options, over: "tcp" } as const;
    const isList = answers.length > (question.type === TYPE.SRV ? 0 : 1);
    if (!truncated && (!isList || this.#isAvoided(tcp))) return answers;
    try {
      const whole = await this.#exchange(question, tcp);
      if (whole.truncated) throw dnsError("EMSGSIZE");
      return whole.answers;
    } catch (error) {
      if (truncated || options.signal.aborted) throw error;
      this.#options.onUnconfirmed?.(options.server, error);
      return answers;
    }
  }

  async #exchange(question: Question, options: ExchangeOptions): Promise<DnsResponse> {
    const response = await exchange(question, options).catch((error) => {
      if (isTimeout(error)) this.#timeouts[options.over].set(options.server, performance.now());
      throw error;
    });
    if (response.code === CODE.success || response.code === CODE.noSuchName) return response;
    throw dnsError(response.code === CODE.refused ? "EREFUSED" : "ESERVFAIL");
  }

  #isAvoided({ server, over }: Route): boolean {
    return performance.now() - (this.#timeouts[over].get(server) ?? -Infinity) < AVOIDED;
  }
}

function isTimeout(error: unknown): boolean {
  return Object(error).code === "ETIMEOUT";
}

function textOfIp(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join(".");
  // A URL has the shortest form of an IPv6 address.
  return new URL(`http://[${toHex(bytes).match(/.{4}/g)!.join(":")}]`).hostname.slice(1, -1);
}
