/**
 * Builds a normalized name for a broker, so that processes can tell whether they use the same broker.
 *
 * @module
 */

import type { Broker } from "../../broker/broker.ts";
import { externalBrokerOf } from "../../broker/routes.ts";
import { rankOf } from "../../selector/strategies/rendezvous.ts";

/** The maximum length of a broker's name, in characters. It is limited because the name becomes part of store keys. */
const MAX_NAME_LENGTH = 160;

/** The default port of each kind of broker, which an address may leave out. */
const DEFAULT_PORTS: Readonly<Record<string, number>> = { redis: 6379, nats: 4222, jetstream: 4222 };

/**
 * Returns the name and address of a broker as one string, without credentials, options, spaces and quotes. The usual
 * ways to write the same servers give the same result. A namespace is appended after `#`.
 *
 * @example
 * ```ts
 * normalizedServerName("redis", "redis://ada:secret@LOCALHOST"); // "redis://127.0.0.1:6379"
 * normalizedServerName("sqlite", "/var/lib/events.db"); // "sqlite:/var/lib/events.db"
 * ```
 */
export function normalizedServerName(name: string, address: string | undefined, namespace?: string): string {
  const isFile = name === "sqlite" || name === "file";
  const servers = isFile || !(address ?? DEFAULT_PORTS[name])
    ? undefined
    : normalizeServers(address ?? "127.0.0.1", DEFAULT_PORTS[name]);
  const fullName = servers !== undefined ? `${name}://${servers}` : address ? `${name}:${address}` : name;
  const escapedName = fullName.toWellFormed().replaceAll(/[^!$-[\]-~]/gu, encodeURIComponent);
  // Never shorten the namespace suffix, because outboxes find the events of a namespace by it.
  const namespaceSuffix = namespace === undefined ? "" : `#${namespace}`;
  const maxLength = MAX_NAME_LENGTH - namespaceSuffix.length;
  return (escapedName.length <= maxLength
    ? escapedName
    : `${escapedName.slice(0, maxLength - 9)}~${rankOf(0, escapedName).toString(16)}`) +
    namespaceSuffix;
}

/** Returns the name of the broker that carries a topic. Only the process's own broker has a namespace. */
export function brokerNameOf(
  topic: string,
  { broker, brokerName }: { readonly broker: Broker; readonly brokerName?: (() => string) | undefined },
): string {
  const externalBroker = externalBrokerOf(broker, topic);
  return externalBroker === undefined
    ? brokerName?.() ?? broker.name
    : normalizedServerName(externalBroker.name, externalBroker.address);
}

function normalizeServers(address: string, port: number | undefined): string {
  // Split the list of servers only before a scheme or after a port, because a password may contain any character, and
  // may also be in the query.
  const servers = address.split(/,(?=[a-z+]+:\/\/)|(?<=@[^@,]+:\d+),/i).flatMap((url) =>
    url.replace(/^(?:[a-z+]+:)+\/\//i, "").replace(
      /^((?:[^@]*@)?[\w.-]+(?::\d+)?(?:\/[\w/-]*)?)\?\w+=.*/s,
      "$1",
    )
      .replace(/^.*@/s, "").replace(/[?#;].*/s, "").split(",")
  );
  const hosts = servers.map((server) => {
    const host = server.split("/", 1)[0]!.trim().toLowerCase().replace(/^localhost(?=:|$)/, "127.0.0.1");
    return port === undefined || /:\d+$/.test(host) ? host : `${host}:${port}`;
  });
  // The path selects a Redis database or a virtual host, so it is part of the name.
  const path = /\/.*/s.exec(servers.at(-1)!)?.[0].replace(/^\/0?$/, "") ?? "";
  return [...new Set(hosts)].sort().join(",") + path;
}
