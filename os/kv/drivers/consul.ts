/**
 * The store `consul`: the keys below `muon/` in Consul, by its HTTP API.
 * Source: {@link https://developer.hashicorp.com/consul/api-docs/txn | Consul's transactions}.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import type { DialTlsOptions, System } from "../../../runtime/system/platform.ts";
import { fromBase64, toBase64 } from "../../../runtime/util/bytes.ts";
import {
  type Backend,
  escapeKey,
  type Swap,
  unescapeKey,
  type Versioned,
  VersionedKv,
} from "../versioned.ts";

const PREFIX = "muon/";
/** How long a request may take, and how long a blocking query waits in addition, in ms. */
const TIMEOUT = { request: 5_000, blocking: 20_000 } as const;

interface Pair {
  readonly Key: string;
  readonly Value: string | null;
  readonly ModifyIndex: number;
}

interface Transaction {
  readonly Results?: readonly { readonly KV: Pair }[] | null;
  readonly Errors?: readonly { readonly What: string }[] | null;
}

class ConsulBackend implements Backend {
  readonly name = "consul";
  // Consul's own limits: 64 operations, and 512 KiB for all of them in base64.
  readonly can = { steps: 64, durable: true, minTtl: 1, maxValue: 256 * 1_024 };
  readonly keepsAlive = true;
  readonly #origin: string;
  readonly #headers: Record<string, string>;
  readonly #fetch: ReturnType<typeof fetchOf>;
  readonly #system: System;

  constructor(
    address: string,
    { system, tls }: { readonly system: System; readonly tls: DialTlsOptions | undefined },
  ) {
    const url = URL.parse(address.includes("://") ? address : `http://${address}`);
    if (
      url === null || !/^https?:$/.test(url.protocol) || url.pathname !== "/" ||
      url.username + url.password !== ""
    ) {
      throw new TypeError(
        "The address must be host:port or https://host:port. Put a token into CONSUL_HTTP_TOKEN",
      );
    }
    const token = system.platform.env("CONSUL_HTTP_TOKEN");
    this.#origin = address.includes(":") ? url.origin : `${url.origin}:8500`;
    this.#headers = token ? { "x-consul-token": token } : {};
    this.#fetch = fetchOf(system.platform, tls);
    this.#system = system;
  }

  async read(key: string): Promise<Versioned> {
    const { body } = await this.#ask<Pair[]>(`kv/${pathOf(key)}?consistent`);
    return body === undefined ? { key, data: undefined, version: 0 } : versionedOf(body[0]!);
  }

  async scan(prefix: string): Promise<Versioned[]> {
    return (await this.#ask<Pair[]>(`kv/${pathOf(prefix)}?consistent&recurse`)).body?.map(versionedOf) ?? [];
  }

  async swap(steps: readonly Swap[]): Promise<number | undefined> {
    // Consul keeps the index of an entry if neither its value nor its flags change.
    const Flags = Math.floor(this.#system.random.next() * Number.MAX_SAFE_INTEGER);
    const operations = steps.map((step) => ({
      KV: {
        Verb: verbOf(step),
        Key: pathOf(step.key),
        Index: step.version,
        Flags,
        Value: step.data && toBase64(step.data),
      },
    }));
    const { body } = await this.#ask<Transaction>("txn", { method: "PUT", body: JSON.stringify(operations) });
    if (body === undefined) {
      throw this.#error("failed_precondition", "it has no /v1/txn. Is it a Consul agent?");
    }
    const { Results, Errors } = body;
    if (!Errors?.length) return Math.max(0, ...Results?.map(({ KV }) => KV.ModifyIndex) ?? []);
    const other = Errors.find(({ What }) =>
      !/index is stale|failed index check|doesn't exist|" exists/.test(What)
    );
    if (other !== undefined) throw this.#error("failed_precondition", other.What);
    return undefined;
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<undefined, void> {
    for (let seen = 0;;) {
      const { index } = await this.#ask(
        `kv/${pathOf(prefix)}?keys&index=${seen}&wait=${TIMEOUT.blocking}ms`,
        { signal },
      );
      if (index < seen) return; // Consul has lost data.
      if (index > seen) yield undefined;
      seen = index;
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve();
  }

  /** Sends a request. With a signal, it is a blocking query. `body` is `undefined` if nothing was found. */
  async #ask<T>(
    path: string,
    init: RequestInit = {},
  ): Promise<{ readonly body: T | undefined; readonly index: number }> {
    const late = new AbortController();
    const timeout = TIMEOUT.request + (init.signal ? TIMEOUT.blocking : 0);
    const timer = this.#system.clock.after(
      timeout,
      () => late.abort(new Error(`no response within ${timeout} ms`)),
    );
    const signal = init.signal ? AbortSignal.any([init.signal, late.signal]) : late.signal;
    const send = this.#fetch;
    try {
      const response = await send(`${this.#origin}/v1/${path}`, {
        ...init,
        signal,
        headers: this.#headers,
        redirect: "manual",
      });
      const { status } = response;
      const text = await response.text();
      if (![200, 404, 409].includes(status)) {
        throw this.#error(
          status >= 500 || status === 429 ? "unavailable" : "failed_precondition",
          `${status} ${text.slice(0, 200)}`,
        );
      }
      return {
        body: status === 404 ? undefined : JSON.parse(text),
        index: Number(response.headers.get("x-consul-index")) || 1,
      };
    } catch (error) {
      throw error instanceof MuonError ? error : this.#error("unavailable", messageOf(error));
    } finally {
      timer.cancel();
    }
  }

  #error(status: MuonError["status"], reason: string): MuonError {
    return new MuonError(status, `Consul at ${this.#origin}: ${reason}`, { id: "muon.kv" });
  }
}

function verbOf({ data, version }: Swap): string {
  if (version === undefined) return data === null ? "delete" : "set";
  if (data) return "cas";
  return version === 0 ? "check-not-exists" : data === null ? "delete-cas" : "check-index";
}

/** A bucket is a folder. Other slashes are escaped, because Consul normalizes paths. */
function pathOf(key: string): string {
  return PREFIX + escapeKey(key).replace(/(?<=.)=2F/, "/");
}

function versionedOf({ Key, Value, ModifyIndex }: Pair): Versioned {
  return { key: unescapeKey(Key.slice(PREFIX.length)), data: fromBase64(Value ?? ""), version: ModifyIndex };
}

export default definePlugin({
  kind: "kv",
  name: "consul",
  create: ({ address = "127.0.0.1", system, tls }) =>
    new VersionedKv(new ConsulBackend(address, { system, tls }), system.clock),
});
