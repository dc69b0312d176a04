/**
 * `pstest`, the fake of Google Cloud Pub/Sub in Google's Go client. It has the real gRPC API, and no quotas or rights.
 *
 * @module
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerKind } from "./kind.ts";

/** Returns how to start it. It keeps everything in memory. */
export function pubSub(): ServerKind {
  return {
    program: "pstest",
    source: { go: "tools/servers/pubsub_go" },
    url: (port) => `googlepubsub://127.0.0.1:${port}/test`,
    attempt: (port) => `export PUBSUB_EMULATOR_HOST=127.0.0.1:${port} GOOGLE_CLOUD_PROJECT=test`,
    command: ({ program, ports: [port] }) => [program, `127.0.0.1:${port}`],
    ready: ({ folder }) => Promise.resolve(readFileSync(join(folder, "output"), "utf8").includes("ready")),
  };
}

/** Returns the variables with which Google's client contacts nothing but the emulator at `host:port`. */
export function emulatorVariables(address: string): Record<string, string> {
  return { PUBSUB_EMULATOR_HOST: address, GOOGLE_CLOUD_PROJECT: "test", METADATA_SERVER_DETECTION: "none" };
}
