/**
 * NATS with a port for WebSocket.
 *
 * @module
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerKind } from "./kind.ts";
import { httpAnswers } from "./probes.ts";

/**
 * Returns how to start it. Its ports are those for WebSocket, for monitoring and for TCP.
 *
 * @param options `tls`: its certificate and key as PEM. `config`: more lines of its configuration.
 */
export function natsWebSocket(
  { tls, config = "" }: {
    readonly tls?: Readonly<Record<"cert" | "key", string>>;
    readonly config?: string;
  } = {},
): ServerKind {
  return {
    program: "nats-server",
    debian: "nats-server",
    ports: 3,
    url: (port) => `${tls ? "wss" : "ws"}://127.0.0.1:${port}`,
    attempt: (port) => `nats --server ws://127.0.0.1:${port} account info`,
    prepare({ folder, ports: [port, monitor, tcp] }) {
      for (const [name, pem] of Object.entries(tls ?? {})) writeFileSync(join(folder, name), pem);
      const security = tls ? 'tls { cert_file: "cert", key_file: "key" }' : "no_tls: true";
      writeFileSync(
        join(folder, "nats.conf"),
        `listen: "127.0.0.1:${tcp}"\nhttp: "127.0.0.1:${monitor}"\njetstream { store_dir: "${folder}" }\n` +
          `websocket { listen: "127.0.0.1:${port}", ${security} }\n${config}`,
      );
    },
    command: ({ program }) => [program, "-c", "nats.conf"],
    ready: ({ ports }) => httpAnswers(`http://127.0.0.1:${ports[1]}/healthz`, /ok/),
  };
}
