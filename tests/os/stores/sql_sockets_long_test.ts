/** What differs between the runtimes in the sockets to MariaDB and PostgreSQL: TLS, and the probes of TCP. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chownSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { connect, system } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { without } from "../../../tools/programs.ts";
import type { Setup } from "../../../tools/servers/kind.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { SERVERS } from "../../../tools/servers/servers.ts";
import { CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";
import { openStore } from "../../support/engines.ts";
import { slowLink } from "../../support/fakes/slow_link.ts";
import { withStore } from "../../support/stores.ts";

/** Returns a system whose steady clock runs faster than the real time. */
async function fastSystem(factor: number): Promise<System> {
  const machine = await system();
  const { clock } = machine;
  return {
    ...machine,
    clock: {
      wall: () => clock.wall(),
      now: () => clock.now() * factor,
      after: (ms, callback, options) => clock.after(ms / factor, callback, options),
    },
  };
}

async function assertWaitsForSlowResponse(url: string): Promise<void> {
  using link = await slowLink(url);
  await using mesh = await connect(withStore({ kv: link.url }, await fastSystem(3)));
  const pages = mesh.use(kv("pages", z.string()));
  const value = "x".repeat(400_000);
  await pages.set("a", value);
  // That takes 4 s, or 12 s by the fast clock. PostgreSQL sends bytes as hex.
  link.speed = url.startsWith("postgres") ? 200 : 100;
  const [got, listed] = await Promise.all([pages.get("a"), Array.fromAsync(pages.list())]);
  assert.deepEqual([got, listed[0]!.value], [value, value]);
}

/** The server trusts only its own certificate, so it refuses that of the client. */
function tlsArguments(engine: "mariadb" | "postgres", { folder }: Setup): string[] {
  const files = { cert: SERVER_CERT, key: SERVER_KEY, client_cert: CLIENT_CERT, client_key: CLIENT_KEY };
  for (const [name, pem] of Object.entries(files)) {
    writeFileSync(join(folder, name), pem, { mode: 0o600 });
    chownSync(join(folder, name), statSync(folder).uid, statSync(folder).gid);
  }
  const settings = Object.entries({ ca: "cert", cert: "cert", key: "key" });
  return engine === "mariadb"
    ? settings.map(([name, file]) => `--ssl-${name}=${join(folder, file)}`)
    : ["--ssl=on", ...settings.map(([name, file]) => `--ssl_${name}_file=${join(folder, file)}`)];
}

for (const engine of ["mariadb", "postgres"] as const) {
  test(`${engine}: over TLS, a refused certificate is an error, a slow response is none, and TCP probes`, {
    skip: without(engine),
  }, async () => {
    await using server = await startServer(engine, {
      kind: { command: (setup) => [...SERVERS[engine].command(setup), ...tlsArguments(engine, setup)] },
    });
    const url = `${server.url}?${engine === "mariadb" ? "ssl-mode=REQUIRED" : "sslmode=require"}`;
    const ssl = engine === "mariadb" ? "ssl-" : "ssl";
    const { folder } = server.setup;
    const refused = assert.rejects(async () => {
      await using store = await openStore(
        `${url}&${ssl}cert=${folder}/client_cert&${ssl}key=${folder}/client_key`,
      );
      await store.kv.get("a");
    }, /(MySQL|PostgreSQL) at 127/);
    await Promise.all([refused, assertWaitsForSlowResponse(url)]);

    await using store = await openStore(url);
    await store.kv.get("a");
    const { stdout, error } = spawnSync("ss", ["-Htno", "state", "established", `dport = :${server.port}`]);
    // Only Linux has this program.
    if (error === undefined) assert.match(String(stdout), /keepalive,(1min|\d+sec)/);
  });
}
