/**
 * How RabbitMQ is started.
 *
 * @module
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import type { ServerKind, Setup } from "./kind.ts";
import { tcpAnswers } from "./probes.ts";

/**
 * Erlang's port mapper would be a daemon that outlives the server, so it runs as a child that ends with its parent. The
 * nodes of a cluster share one: when it ends, that of another node takes its port.
 */
const WITH_EPMD =
  `setpriv --pdeathsig KILL sh -c 'while :; do setpriv --pdeathsig KILL epmd; sleep 0.2; done' 2>/dev/null &
until epmd -names >/dev/null 2>&1; do sleep 0.05; done
exec "$0"`;

/** `RABBITMQ_ALLOW_INPUT` makes the script replace itself by the server, so that signals reach that. */
function environment({ program, folder, ports: [port, peers, epmd] }: Setup): Record<string, string> {
  return {
    // conda-forge's Erlang is in the prefix.
    PATH: `${join(program, "../../../../bin")}:${process.env.PATH}`,
    HOME: folder,
    ERL_AFLAGS: "-start_epmd false",
    ERL_EPMD_ADDRESS: "127.0.0.1",
    ERL_EPMD_PORT: `${epmd}`,
    RABBITMQ_ALLOW_INPUT: "true",
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: "-noinput -setcookie test +sbwt none +sbwtdcpu none +sbwtdio none " +
      "-kernel inet_dist_use_interface {127,0,0,1}",
    RABBITMQ_NODENAME: nodeName(port!),
    RABBITMQ_DIST_PORT: `${peers}`,
    RABBITMQ_CONF_ENV_FILE: join(folder, "none"),
    RABBITMQ_CONFIG_FILE: join(folder, "rabbitmq.conf"),
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, "plugins"),
    RABBITMQ_MNESIA_BASE: join(folder, "data"),
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_LOGS: "-",
  };
}

/** Returns the name of the node that has a port for clients. */
export function nodeName(port: number): string {
  return `rabbit${port}@localhost`;
}

/** Writes the configuration of a server, with more lines of `rabbitmq.conf`. */
export function configure({ folder, ports: [port] }: Setup, lines: readonly string[] = []): void {
  const all = [`listeners.tcp.1 = 127.0.0.1:${port}`, ...lines];
  writeFileSync(join(folder, "rabbitmq.conf"), `${all.join("\n")}\n`);
}

/** Returns the server `rabbitmq`. Its user is `guest`, with the password `guest`. */
export function rabbitMq(): ServerKind {
  return {
    program: "rabbitmq-server",
    // The one in PATH changes to the user `rabbitmq`.
    folders: () => ["/usr/lib/rabbitmq/bin"],
    debian: "rabbitmq-server",
    ports: 3,
    url: (port) => `amqp://127.0.0.1:${port}`,
    attempt: (port) => `muon events --broker amqp://127.0.0.1:${port}`,
    prepare: (setup) => configure(setup),
    command: (setup) => [
      "env",
      ...Object.entries(environment(setup)).map(([name, value]) => `${name}=${value}`),
      ...["sh", "-c", WITH_EPMD, setup.program],
    ],
    ready: ({ ports: [port] }) => tcpAnswers(port!, "AMQP\0\0\x09\x01", /RabbitMQ/),
  };
}
