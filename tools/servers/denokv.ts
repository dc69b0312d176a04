/**
 * Deno's server for a remote KV, from crates.io.
 *
 * @module
 */

import { join } from "node:path";
import type { ServerKind } from "./kind.ts";
import { tcpAnswers } from "./probes.ts";

/** What its clients need in `DENO_KV_ACCESS_TOKEN`. */
export const DENOKV_TOKEN = "token-of-tests";

/** The server `denokv`. */
export const DENOKV: ServerKind = {
  program: "denokv",
  source: { crate: "denokv@0.14.0" },
  url: (port) => `deno:http://127.0.0.1:${port}`,
  attempt: (port) =>
    `curl --json '{"supportedVersions":[2]}' --oauth2-bearer ${DENOKV_TOKEN} 127.0.0.1:${port}`,
  command: ({ program, folder, ports: [port] }) => [
    ...[program, "--sqlite-path", join(folder, "kv.db")],
    ...["serve", "--access-token", DENOKV_TOKEN, "--addr", `127.0.0.1:${port}`],
  ],
  ready: ({ ports: [port] }) => tcpAnswers(port!, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", /^HTTP/),
};
