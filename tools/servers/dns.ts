/**
 * dnsmasq, as a server that asks no other. It knows the names below `test`, and refuses all others.
 *
 * @module
 */

import { Resolver } from "node:dns/promises";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerKind, Setup } from "./kind.ts";

/** Replaces the records, each a line of dnsmasq's configuration. They count from the server's next start. */
export function writeZone({ folder }: Setup, lines: readonly string[]): void {
  writeFileSync(join(folder, "zone.conf"), lines.map((line) => `${line}\n`).join(""));
}

/** Replaces A and AAAA records, each a line of a hosts file. They count from the server's next `SIGHUP`. */
export function writeHosts({ folder }: Setup, lines: readonly string[]): void {
  writeFileSync(join(folder, "hosts"), lines.map((line) => `${line}\n`).join(""));
}

/** The server `dns`. */
export const DNS: ServerKind = {
  program: "dnsmasq",
  debian: "dnsmasq-base",
  url: (port) => `dns:_muon._tcp.{service}.test?server=127.0.0.1:${port}`,
  attempt: (port) => `dig -p ${port} @127.0.0.1 SRV _muon._tcp.greeter.test`,
  prepare(setup) {
    writeZone(setup, ["srv-host=_muon._tcp.greeter.test,greeter.test,8080"]);
    writeHosts(setup, ["127.0.0.1 greeter.test"]);
  },
  command: ({ program, folder, ports: [port] }) => [
    ...[program, "--keep-in-foreground", "--log-facility=-", "--pid-file=", "--user=root"],
    ...["--listen-address=127.0.0.1", "--bind-interfaces", `--port=${port}`],
    ...["--no-resolv", "--no-hosts", "--local=/test/", "--host-record=ready.test,127.0.0.1"],
    ...[`--conf-file=${folder}/zone.conf`, `--addn-hosts=${folder}/hosts`],
  ],
  ready({ ports: [port] }) {
    const resolver = new Resolver({ timeout: 50, tries: 1 });
    resolver.setServers([`127.0.0.1:${port}`]);
    return resolver.resolve4("ready.test.").then(() => true, () => false);
  },
  // The port can stay in use for a moment after the server has ended, because dnsmasq forks a child for each TCP query.
  tooEarly: (output) => output.trimEnd().endsWith("Address already in use"),
};
