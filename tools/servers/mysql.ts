/**
 * How MySQL and MariaDB are started. Both have the user `root` without a password, and the database `test`.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import type { ServerKind, Setup } from "./kind.ts";
import { tcpAnswers } from "./probes.ts";

function ownFiles({ folder }: Setup): string[] {
  const user = process.getuid?.() === 0 ? ["--user=root"] : [];
  // At its start, a server deletes all temporary tables in its `tmpdir`. MariaDB crashes if it loses one that it is using.
  return ["--no-defaults", ...user, `--datadir=${join(folder, "data")}`, `--tmpdir=${folder}`];
}

function kindOf(scheme: string, args: readonly string[]): Omit<ServerKind, "program"> {
  return {
    url: (port) => `${scheme}://root@127.0.0.1:${port}/test`,
    attempt: (port) => `mysql -h 127.0.0.1 -P ${port} -u root test`,
    command(setup) {
      const { program, folder, ports: [port] } = setup;
      writeFileSync(join(folder, "init.sql"), "CREATE DATABASE IF NOT EXISTS test;\n");
      return [
        ...[program, ...ownFiles(setup), "--bind-address=127.0.0.1", `--port=${port}`],
        ...[`--socket=${join(folder, "socket")}`, `--init-file=${join(folder, "init.sql")}`],
        ...args,
      ];
    },
    ready: ({ ports: [port] }) => tcpAnswers(port!, "", /_password/),
  };
}

const SMALL_LOG = "--innodb-log-file-size=16M";

/** The server `mariadb`. */
export const MARIADB: ServerKind = {
  ...kindOf("mariadb", [SMALL_LOG]),
  program: "mariadbd",
  debian: "mariadb-server",
  prepare(setup) {
    execFileSync(join(setup.program, "../../bin/mariadb-install-db"), [
      ...[...ownFiles(setup), SMALL_LOG, "--auth-root-authentication-method=normal", "--skip-test-db"],
      "--debug-no-sync",
    ], { stdio: "pipe" });
  },
};

/** The server `mysql`. */
export const MYSQL: ServerKind = {
  ...kindOf("mysql", ["--mysqlx=OFF", "--sync-binlog=0"]),
  program: "mysqld",
  source: { conda: "mysql-server=9.6.0" },
  // Debian's is a link to MariaDB.
  works: (path) => !execFileSync(path, ["--version"], { encoding: "utf8" }).includes("MariaDB"),
  prepare(setup) {
    execFileSync(setup.program, [...ownFiles(setup), "--initialize-insecure"], { stdio: "pipe" });
  },
};
