/**
 * PostgreSQL with a standby, and behind PgBouncer.
 *
 * @module
 */

import { execFile, execFileSync, spawnSync } from "node:child_process";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { pathOf } from "../programs.ts";
import type { Server, StartOptions } from "./server.ts";
import { asPostgres } from "./servers.ts";

/** Returns the options of a server `postgres` that is a standby of another. */
export function standbyOf(primary: Server): StartOptions {
  return {
    kind: {
      prepare({ folder }) {
        if (process.getuid?.() === 0) execFileSync("chown", ["postgres:", folder]);
        const [file, ...args] = asPostgres([
          ...[tool("pg_basebackup"), "-D", join(folder, "data"), "-d", primary.url],
          ...["--write-recovery-conf", "--checkpoint=fast", "--no-sync"],
        ]);
        execFileSync(file!, args, { cwd: folder, stdio: "pipe" });
      },
    },
  };
}

/** Returns the options of a server `postgres` that is PgBouncer in transaction mode, in front of another. */
export function poolerOf(server: Server, user = "postgres"): StartOptions {
  return {
    program: pathOf("pgbouncer"),
    kind: {
      prepare({ folder, ports: [port] }) {
        writeFileSync(join(folder, "users"), `"${user}" ""\n`);
        writeFileSync(
          join(folder, "pgbouncer.ini"),
          `[databases]\n* = host=127.0.0.1 port=${server.port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = ${port}\n` +
            "unix_socket_dir =\nauth_type = trust\nauth_file = users\npool_mode = transaction\nserver_round_robin = 1\n",
        );
        if (process.getuid?.() === 0) execFileSync("chown", ["-R", "postgres:", folder]);
      },
      command: ({ program }) => asPostgres([program, "pgbouncer.ini"]),
      ready: ({ ports: [port] }) =>
        Promise.resolve(
          spawnSync(tool("pg_isready"), ["-h", "127.0.0.1", "-p", `${port}`, "-U", "postgres"]).status === 0,
        ),
      stop: "SIGTERM",
    },
  };
}

/** Gives a server a certificate and its key, both as PEM. It uses them after a reload or restart. */
export function enableTls({ setup }: Server, { cert, key }: Readonly<Record<"cert" | "key", string>>): void {
  const data = join(setup.folder, "data");
  writeFileSync(join(data, "server.crt"), cert);
  writeFileSync(join(data, "server.key"), key, { mode: 0o600 });
  appendFileSync(join(data, "postgresql.conf"), "ssl = on\n");
  if (process.getuid?.() === 0) execFileSync("chown", ["-R", "postgres:", data]);
}

/** Runs statements with `psql`, each in its own transaction, and returns what they print. */
export async function psql({ url }: Pick<Server, "url">, ...statements: readonly string[]): Promise<string> {
  const commands = statements.flatMap((statement) => ["-c", statement]);
  return (await run("psql", ["-XqtA", "-v", "ON_ERROR_STOP=1", url, ...commands])).trim();
}

/** Returns what `pg_dump` prints. */
export function pgDump({ url }: Pick<Server, "url">, ...flags: readonly string[]): Promise<string> {
  return run("pg_dump", [...flags, url]);
}

/** Runs a script with `psql`, in one transaction. */
export async function psqlScript({ url }: Pick<Server, "url">, input: string): Promise<void> {
  await run("psql", ["-Xq1", "-v", "ON_ERROR_STOP=1", "-f", "-", url], input);
}

/** The thread must stay free, because the program may wait for a lock that a connection of this process holds. */
function run(name: string, args: readonly string[], input?: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const { stdin } = execFile(tool(name), args, (error, output) => error ? reject(error) : resolve(output));
    // A program that fails does not read the rest of its input. Its exit code reports the failure.
    stdin!.on("error", () => {}).end(input);
  });
}

function tool(name: string): string {
  return join(pathOf("postgres"), "..", name);
}
