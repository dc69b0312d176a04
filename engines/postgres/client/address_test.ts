// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { seeded } from "../../../runtime/base/system/random.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { readPostgresAddress } from "./address.ts";
import { savedForms } from "../../../tests/support/saved_forms.ts";
import { systemError } from "../../../tests/support/systems.ts";

const FILES = { "/ca.pem": "CA", "/home/.pgpass": "# why\nother:*:*:*:no\nh:5432:db:u:a\\:b\n*:*:*:*:any" };

function read(address: string, env: Record<string, string> = {}) {
  const files = { read: (path) => Promise.resolve(FILES[path] && utf8(FILES[path])) };
  return readPostgresAddress(address, { platform: { env: (name) => env[name], files } });
}
const first = async (address: string, env?) => (await read(address, env)).servers[0].attempts[0];

test("servers come from the URL, its parameters and the variables, in libpq's order", async () => {
  const servers = async (address: string, env?) =>
    (await read(address, env)).servers.map(({ text }) => text).join();
  assert.equal(await servers("u@a,b:6,[::1]/db", { PGHOST: "x" }), "a:5432,b:6,[::1]:5432");
  assert.equal(await servers("a,b", { PGPORT: "7" }), "a:7,b:7");
  assert.equal(await servers("a:1/db?host=b,c&port=2,3"), "b:2,c:3");
  assert.equal(await servers("", { PGHOST: "x" }), "x:5432");
  for (const address of ["/db?host=/run/pg", "%2Frun%2Fpg/db"]) {
    assert.deepEqual([(await first(address)).path, (await first(address)).ssl], [
      "/run/pg/.s.PGSQL.5432",
      false,
    ]);
  }
  const { host, ssl } = await first("name?hostaddr=10.0.0.1&sslmode=verify-full");
  assert.deepEqual([host, ssl.servername], [["10.0.0.1"], "name"]);
});

test("the password comes from the URL, a variable or the password file", async () => {
  const env = { HOME: "/home" };
  const all = [
    await first("u:a,b%40@h/db", env),
    await first("u@h/db", { ...env, PGPASSWORD: "x" }),
    await first("u@h/db", env),
    await first("v@h/db", env),
  ];
  assert.deepEqual(all.map(({ pass }) => pass), ["a,b@", "x", "a:b", "any"]);
});

test("other parameters are settings of the server", async () => {
  const { connection } = await first(
    "h?schema=a%22b&statement_timeout=5&options=-c+x%3D1&keepalives=1&pgbouncer=true",
  );
  assert.deepEqual(connection, {
    application_name: "muon",
    options: "-c x=1",
    search_path: '"a""b"',
    statement_timeout: "5",
  });
});

test("no mix of parameters drops a demand for TLS, or for a verified server", async () => {
  const random = seeded(1);
  const demands = [
    ["sslmode=require", {}, false],
    ["requiressl=1", {}, false],
    ["", { PGSSLMODE: "require" }, false],
    ["sslmode=require&sslrootcert=/ca.pem", {}, true],
    ["sslmode=verify-ca", {}, true],
    ["", { PGSSLMODE: "verify-full" }, true],
    ["ssl=true", {}, true],
    ["sslrootcert=system", {}, true],
    ["sslmode=require&channel_binding=require", {}, true],
  ] as const;
  const others = [
    "keepalives=0",
    "gssencmode=disable",
    "target_session_attrs=any",
    "prepare=false",
    "connect_timeout=9",
    "schema=s",
  ];
  for (let round = 0; round < 200; round++) {
    const [query, env, verified] = demands[round % demands.length];
    const address = `a,b/db?${[query, ...others.filter(() => random.next() < 0.5)].join("&")}`;
    for (const { ssl } of (await read(address, env)).servers.flatMap(({ attempts }) => attempts)) {
      assert.deepEqual([typeof ssl, ssl.rejectUnauthorized !== false], ["object", verified], address);
    }
  }
});

test("a package that checks logins gets their demands, and an older one never drops them", async () => {
  const attemptOf = async (query, options) => {
    const platform = { env: () => undefined };
    const postgres = () => ({ options });
    return (await readPostgresAddress(`u:p@h/db?${query}`, { platform, postgres })).servers[0].attempts[0];
  };
  const [binding, auth] = ["sslmode=require&channel_binding=require", "require_auth=scram-sha-256"];
  const current = await attemptOf(`${binding}&${auth}`, { channel_binding: "prefer", require_auth: null });
  assert.deepEqual(
    [current.channel_binding, current.require_auth, current.ssl.rejectUnauthorized],
    ["require", "scram-sha-256", false],
  );
  assert.equal((await attemptOf(binding, {})).ssl.rejectUnauthorized, undefined);
  await assert.rejects(attemptOf(auth, {}), /require_auth needs the latest version of the package postgres/);
  await assert.rejects(attemptOf("require_auth=scram", { require_auth: null }), /this value of require_auth/);
});

test("what muon cannot do is refused, without the password", async () => {
  const refused = [
    "sslmode=verify",
    "gssencmode=require",
    "sslcrl=/a",
    "service=a",
    "port=1,2",
    "sslrootcert=/none&sslmode=require",
    "a=%",
  ];
  for (const query of refused) {
    await assert.rejects(
      read(`u:hunter2@h/db?${query}`),
      ({ message }) => /PostgreSQL|sslrootcert/.test(message) && !message.includes("hunter2"),
    );
  }
  await assert.rejects(read("h", { PGSSLMODE: "on" }), /cannot use this value of PGSSLMODE/);
});

test("on Windows, the files of libpq are below APPDATA", async () => {
  FILES["C:/postgresql/pgpass.conf"] = "*:*:*:*:windows\r\n";
  assert.match(JSON.stringify(await first("u@h/db", { APPDATA: "C:" })), /"windows"/);
});

test("the password file may have a byte order mark and any line endings", async () => {
  const withFile = (bytes) => {
    const files = { read: (path) => Promise.resolve(path === "/home/.pgpass" ? bytes : undefined) };
    return readPostgresAddress("u@h/db", { platform: { env: (name) => ({ HOME: "/home" })[name], files } });
  };
  for (const [form, bytes] of savedForms("h:*:*:u:café\n*:*:*:*:other\n")) {
    assert.match(JSON.stringify((await withFile(bytes)).servers[0].attempts[0]), /"café"/, form);
  }
  await assert.rejects(
    withFile(Uint8Array.of(0x23, 0xe9)),
    /\.pgpass: it is not UTF-8\. Save it as UTF-8/,
  );
});

test("a default file that cannot be read does not count as missing", async () => {
  const failing = (name, code, stat = () => Promise.resolve({ kind: "file" })) => {
    const read = (path) => path.endsWith(name) ? Promise.reject(systemError(code)) : Promise.resolve();
    const platform = { env: (name) => ({ HOME: "/home" })[name], files: { read, stat } };
    return readPostgresAddress("u@h/db?sslmode=require", { platform });
  };
  await assert.rejects(failing("root.crt", "EACCES"), /root\.crt: EACCES.*sslrootcert/);
  await assert.rejects(failing(".pgpass", "EMFILE"), /\.pgpass: EMFILE.*ulimit -n/);
  await assert.doesNotReject(failing(".pgpass", "EACCES"));
  await assert.doesNotReject(failing("root.crt", "EACCES", () => Promise.reject(systemError("EACCES"))));
  await assert.doesNotReject(failing("root.crt", "EISDIR", () => Promise.resolve({ kind: "directory" })));
});
