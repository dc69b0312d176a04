/**
 * Names a broker, so that processes can tell whether they use the same one.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import { externalBrokerOf } from "../broker/routes.ts";
import { rankOf } from "../selector/rendezvous.ts";

/** Most characters of a name. It is a part of keys. */
const LONGEST = 160;

/** The ports that an address may leave out. */
const PORTS: Readonly<Record<string, number>> = { redis: 6379, nats: 4222, jetstream: 4222 };

/**
 * Returns the name and address of a broker without credentials, options, spaces and quotes. Usual ways to write the same
 * servers have the same result. A namespace follows after `#`.
 *
 * @example
 * ```ts
 * placeName("redis", "redis://ada:secret@LOCALHOST"); // "redis://127.0.0.1:6379"
 * placeName("sqlite", "/var/lib/events.db"); // "sqlite:/var/lib/events.db"
 * ```
 */
export function placeName(name: string, address: string | undefined, namespace?: string): string {
  const isFile = name === "sqlite" || name === "file";
  const servers = isFile || !(address ?? PORTS[name])
    ? undefined
    : serversIn(address ?? "127.0.0.1", PORTS[name]);
  const whole = servers !== undefined ? `${name}://${servers}` : address ? `${name}:${address}` : name;
  const plain = whole.toWellFormed().replaceAll(/[^!$-[\]-~]/gu, encodeURIComponent);
  // Outboxes find the events of a namespace by this ending.
  const end = namespace === undefined ? "" : `#${namespace}`;
  const room = LONGEST - end.length;
  return (plain.length <= room ? plain : `${plain.slice(0, room - 9)}~${rankOf(0, plain).toString(16)}`) +
    end;
}

/** Returns the name of the broker that carries a topic. Only the process's own broker has a namespace. */
export function brokerNameOf(
  topic: string,
  { broker, brokerName }: { readonly broker: Broker; readonly brokerName?: (() => string) | undefined },
): string {
  const external = externalBrokerOf(broker, topic);
  return external === undefined ? brokerName?.() ?? broker.name : placeName(external.name, external.address);
}

function serversIn(address: string, port: number | undefined): string {
  // A password may have any character, and stand in the query, too. So the list is split only after a port.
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
  // A database of Redis, or a virtual host.
  const path = /\/.*/s.exec(servers.at(-1)!)?.[0].replace(/^\/0?$/, "") ?? "";
  return [...new Set(hosts)].sort().join(",") + path;
}
