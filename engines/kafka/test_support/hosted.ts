/**
 * A Kafka that somebody else runs, and the rights that the manual lists for it.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { after } from "node:test";
import { without } from "../../../tools/programs.ts";
import { hostedKafka } from "../../../tools/servers/kafka.ts";
import { startServer } from "../../../tools/servers/server.ts";
import type { Right } from "./brokers.ts";

const page = readFileSync(new URL("../../../docs/reference/servers/kafka.md", import.meta.url), "utf8");
const rows = page.split("### Rights")[1]!.matchAll(/^\| (topic|group) `(.+?)` +\| (.+?) +\|/gm);

/** The rights of the reference page, with one operation each. Their names have the words `TOPIC` and `QUEUE`. */
export const LISTED_RIGHTS: readonly Right[] = [...rows].flatMap(([, type, name, operations]) =>
  operations!.split(", ").map((operation) =>
    [type!.toUpperCase(), name, operation.replace(/\B[A-Z]/, "_$&").toUpperCase()] as unknown as Right
  )
);

/** A running {@link hostedKafka}. */
export interface HostedKafka {
  /** Why tests cannot use it. */
  readonly skip: string | false;
  /** The address of the operator. */
  readonly operator: string;
  /** The port of the users. */
  readonly port: number;
  /** Returns the URL of a user, for the server or for a proxy in front of it. */
  urlOf(user: string, address?: string): string;
}

/** Starts a server that stops after the file's last test. */
export async function hostedOrSkip(users: readonly string[]): Promise<HostedKafka> {
  const skip = without("kafka");
  const server = skip ? undefined : await startServer("kafka", { kind: hostedKafka(users) });
  after(() => server?.[Symbol.asyncDispose]());
  const port = server?.setup.ports[2] ?? 1;
  return {
    skip,
    operator: server?.address ?? "127.0.0.1:1",
    port,
    urlOf: (user, address = `127.0.0.1:${port}`) => `kafka://${user}:s3cret@${address}?mechanism=plain`,
  };
}
