/**
 * Checks that a Redis server can keep events.
 *
 * @module
 */

import type { Redis } from "ioredis";
import { messageOf, MuonError } from "../../model/errors.ts";
import type { Logger } from "../../system/log.ts";
import { checkFormat } from "../../model/stored_format.ts";

/** What each warning is about, by the setting of the server that causes it. */
const WARNINGS: readonly { readonly if: RegExp; readonly message: string }[] = [
  {
    if: /^aof_enabled:0/m,
    message: "Redis loses events when it ends: start it with --appendonly yes",
  },
  {
    if: /^maxmemory_policy:allkeys/m,
    message: "Redis may delete events when its memory is full: set maxmemory-policy to noeviction",
  },
];

/**
 * Checks a server after it was connected. Logs settings with which events can be lost, each once.
 *
 * @throws {MuonError} `failed_precondition`, if the server is too old, is part of a cluster while the keys have no hash tag, or has events of a newer format.
 */
export async function checkServer(
  client: Redis,
  { prefix, log, warned }: { readonly prefix: string; readonly log: Logger; readonly warned: Set<string> },
): Promise<void> {
  const info = await ifAllowed(client.info()) ?? "";
  const [, version = "", major, minor] = /^redis_version:((\d+)\.(\d+)\S*)/m.exec(info) ?? [];
  const problem = Number(major) < 6 || (Number(major) === 6 && Number(minor) < 2)
    ? `Redis ${version} is too old for events: it must be 6.2 or later`
    : /^cluster_enabled:1/m.test(info) && !prefix.startsWith("{")
    ? "This Redis is a node of a cluster: name several of its nodes in the address, or set --namespace"
    : undefined;
  if (problem !== undefined) throw new MuonError("failed_precondition", problem, { id: "muon.broker" });
  checkFormat("the events in Redis", await ifAllowed(client.get(`${prefix}:format`)));
  for (const warning of WARNINGS) {
    if (!warning.if.test(info) || warned.has(warning.message)) continue;
    warned.add(warning.message);
    log.warn(warning.message);
  }
}

/** Returns `undefined` if this user may not ask. */
function ifAllowed<T>(reply: Promise<T>): Promise<T | undefined> {
  return reply.catch((error) => /^NOPERM /.test(messageOf(error)) ? undefined : Promise.reject(error));
}
