/**
 * RabbitMQ as a provider or a platform team runs it: a virtual host and a restricted account for each tenant.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import type { Setup } from "../../../tools/servers/kind.ts";
import { configure } from "../../../tools/servers/rabbitmq.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { unique } from "./brokers.ts";

const PERMISSIONS = ["configure", "write", "read"];

/** One permission for the names that match a pattern. */
export interface Right {
  readonly permission: string;
  readonly pattern: string;
}

/** The rights that the manual lists for the queue `mail`. */
export const DOCUMENTED: readonly Right[] = [
  ...readFileSync(new URL("../../../docs/reference/servers/rabbitmq.md", import.meta.url), "utf8")
    .matchAll(/^\| `(\^.+?)` +\|(.+?)\|/gm),
].flatMap(([, pattern, names]) =>
  names!.match(/\w+/g)!.map((permission) => ({ permission, pattern: pattern! }))
);

/** The rules of a virtual host. Its policy is named `tidy`, and its operator policy `plan`. */
export interface Plan {
  readonly policy?: object;
  readonly operatorPolicy?: object;
  /** @default {DOCUMENTED} */
  readonly rights?: readonly Right[];
}

/** A virtual host whose default queue type is quorum, from RabbitMQ 3.11 on. */
export interface Tenant {
  /** The name of the virtual host and of its user. */
  readonly name: string;
  /** The address for that user. */
  readonly url: string;
  /** The address for an administrator. */
  readonly adminUrl: string;
  /** Replaces the user's rights. */
  grant(rights: readonly Right[]): Promise<unknown>;
}

/** A server with the management plugin. */
export interface HostedRabbitMq extends AsyncDisposable {
  /** The address of the management API. */
  readonly management: string;
  /** An address that demands TLS 1.3 and a client certificate. */
  readonly mutualTls: string;
  /** Calls the management API as an administrator. */
  api(method: string, path: string, body?: object): Promise<string>;
  /** Adds a virtual host. */
  tenant(plan?: Plan): Promise<Tenant>;
}

/** Starts a server that allows 32 channels on a connection. `program`: Debian's by default. */
export async function startHostedRabbitMq(program?: string): Promise<HostedRabbitMq> {
  const [httpPort, tlsPort] = await freePorts(2);
  const prepare = (setup: Setup): void => {
    const files = { certfile: SERVER_CERT, keyfile: SERVER_KEY, cacertfile: CA_CERT };
    for (const [name, pem] of Object.entries(files)) writeFileSync(join(setup.folder, name), pem);
    writeFileSync(join(setup.folder, "plugins"), "[rabbitmq_management].");
    configure(setup, [
      "channel_max = 32",
      "management.tcp.ip = 127.0.0.1",
      `management.tcp.port = ${httpPort}`,
      `listeners.ssl.1 = 127.0.0.1:${tlsPort}`,
      ...Object.keys(files).map((name) => `ssl_options.${name} = ${join(setup.folder, name)}`),
      "ssl_options.versions.1 = tlsv1.3",
      "ssl_options.verify = verify_peer",
      "ssl_options.fail_if_no_peer_cert = true",
    ]);
  };
  const server = await startServer("rabbitmq", { ...(program && { program }), kind: { prepare } });
  const management = `http://127.0.0.1:${httpPort}`;
  const api: HostedRabbitMq["api"] = async (method, path, body) => {
    const headers = {
      authorization: `Basic ${btoa("guest:guest")}`,
      "content-type": "application/json",
      connection: "close",
    };
    const response = await fetch(`${management}/api/${path}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${text}`);
    return text;
  };
  await until(() => api("GET", "vhosts"), { despiteErrors: true });
  return {
    management,
    mutualTls: `amqps://localhost:${tlsPort}`,
    api,
    async tenant({ policy, operatorPolicy, rights = DOCUMENTED } = {}) {
      const name = unique();
      const grant: Tenant["grant"] = (rights) =>
        api("PUT", `permissions/${name}/${name}`, patternsOf(rights));
      const all = { pattern: ".*", "apply-to": "queues" };
      await api("PUT", `vhosts/${name}`, { default_queue_type: "quorum" });
      await api("PUT", `users/${name}`, { password: "hunter2", tags: "management" });
      await grant(rights);
      if (policy) await api("PUT", `policies/${name}/tidy`, { ...all, definition: policy });
      if (operatorPolicy) {
        await api("PUT", `operator-policies/${name}/plan`, { ...all, definition: operatorPolicy });
      }
      return {
        name,
        url: `amqp://${name}:hunter2@${server.address}/${name}`,
        adminUrl: `${server.url}/${name}`,
        grant,
      };
    },
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

/** Returns all permissions for a pattern. */
export function allRights(pattern: string): readonly Right[] {
  return PERMISSIONS.map((permission) => ({ permission, pattern }));
}

function patternsOf(rights: readonly Right[]): Record<string, string> {
  return Object.fromEntries(PERMISSIONS.map((name) => [
    name,
    rights.filter(({ permission }) => permission === name).map(({ pattern }) => pattern).join("|"),
  ]));
}
