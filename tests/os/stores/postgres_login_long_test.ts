/** An address can demand how the login to PostgreSQL is made. */
import assert from "node:assert/strict";
import { chownSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import postgres from "postgres";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { SERVERS } from "../../../tools/servers/servers.ts";
import { SERVER_CERT, SERVER_KEY } from "../../fixtures/tls.ts";
import { openStore } from "../../support/engines.ts";

const LOGINS = "host all postgres all trust\nhost all bound all scram-sha-256\nhost all clear all password\n";

function command(setup) {
  const { folder } = setup;
  const files = { ssl_cert_file: SERVER_CERT, ssl_key_file: SERVER_KEY, hba_file: LOGINS };
  const settings = Object.entries(files).map(([name, text]) => {
    writeFileSync(join(folder, name), text, { mode: 0o600 });
    chownSync(join(folder, name), statSync(folder).uid, statSync(folder).gid);
    return `--${name}=${join(folder, name)}`;
  });
  return [...SERVERS.postgres.command(setup), "--ssl=on", ...settings];
}

test(
  "channel_binding and require_auth mean what they mean to psql",
  { skip: without("postgres") },
  async () => {
    await using server = await startServer("postgres", { kind: { command } });
    const admin = postgres(server.url);
    for (const user of ["bound", "clear"]) {
      await admin.unsafe(
        `CREATE ROLE ${user} SUPERUSER LOGIN PASSWORD 'pw'`,
      );
    }
    await admin.end();
    const read = async (user, query) => {
      await using store = await openStore(`postgres://${user}:pw@127.0.0.1:${server.port}/postgres?${query}`);
      await store.kv.get("a");
    };
    // No authority vouches for the certificate, so only the binding protects this login.
    await read("bound", "sslmode=require&channel_binding=require");
    await read("bound", "require_auth=scram-sha-256");
    await read("clear", "sslmode=require");
    await Promise.all([
      assert.rejects(read("clear", "sslmode=require&channel_binding=require"), /channel_binding is require/),
      assert.rejects(read("bound", "sslmode=disable&channel_binding=require"), /channel_binding is require/),
      assert.rejects(read("clear", "require_auth=scram-sha-256"), /requirement "scram-sha-256" failed/),
    ]);
  },
);
