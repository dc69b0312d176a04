/**
 * ZooKeeper, from Debian's jar.
 *
 * @module
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { tcpAnswers } from "./probes.ts";
import type { ServerKind, Setup } from "./kind.ts";

/** Writes the configuration, with more lines. A session lasts from 0.4 to 60 seconds. */
export function configureZooKeeper({ folder, ports: [port] }: Setup, lines: readonly string[] = []): void {
  const settings = [
    ...[`dataDir=${folder}`, `clientPort=${port}`, "clientPortAddress=127.0.0.1", "admin.enableServer=false"],
    ...["tickTime=200", "maxSessionTimeout=60000", "forceSync=no", "preAllocSize=64"],
    "4lw.commands.whitelist=srvr",
    ...lines,
  ];
  writeFileSync(join(folder, "zoo.cfg"), `${settings.join("\n")}\n`);
}

/** The server `zookeeper`. */
export const ZOOKEEPER: ServerKind = {
  program: "zookeeper.jar",
  folders: () => ["/usr/share/java"],
  debian: "zookeeper",
  url: (port) => `zookeeper://127.0.0.1:${port}`,
  attempt: (port) => `/usr/share/zookeeper/bin/zkCli.sh -server 127.0.0.1:${port} ls /`,
  prepare: (setup) => configureZooKeeper(setup),
  command: ({ program, folder }) => [
    ...[
      "java",
      "-Xmx128m",
      "-XX:TieredStopAtLevel=1",
      "-XX:+UseSerialGC",
      "-XX:-UsePerfData",
      "-cp",
      program,
    ],
    ...["org.apache.zookeeper.server.quorum.QuorumPeerMain", join(folder, "zoo.cfg")],
  ],
  ready: ({ ports: [port] }) => tcpAnswers(port!, "srvr", /Mode: /),
};
