// test: once
// test: programs
import { nkeys } from "@nats-io/transport-node";
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { connectNats } from "./nats.ts";

const { clock, platform } = await system();
const skip = without("nats");
const folder = mkdtempSync(join(tmpdir(), "muon-nats-login-"));
after(() => rmSync(folder, { recursive: true }));

function file(name, content) {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

const serverWith = (config) =>
  startServer("nats", { args: ["-c", file("nats.conf", JSON.stringify(config, null, 1))] });
const open = (address, env = {}) =>
  connectNats({ address, clock, log: SILENT, platform: { files: platform.files, env: (name) => env[name] } });
const logIn = async (address, env) => await (await open(address, env))[Symbol.asyncDispose]();

/** Returns the JWT with which one key vouches for another. */
function jwt(issuer, subject, type) {
  const part = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
  const limits = { subs: -1, data: -1, payload: -1 };
  const nats = { type, version: 2, ...type === "account" ? { limits: { ...limits, conn: -1 } } : limits };
  const claims = { iss: issuer.getPublicKey(), sub: subject.getPublicKey(), iat: 1, nats };
  const signed = `${part({ typ: "JWT", alg: "ed25519-nkey" })}.${part(claims)}`;
  return `${signed}.${Buffer.from(issuer.sign(Buffer.from(signed))).toString("base64url")}`;
}

test("an NKey or a password of the address or the variables logs in", { skip }, async () => {
  const key = nkeys.createUser();
  const permissions = { subscribe: ["mine.>"] };
  await using server = await serverWith({
    authorization: { users: [{ nkey: key.getPublicKey() }, { user: "ann", password: "pw", permissions }] },
  });
  const seed = file("user.nk", `${Buffer.from(key.getSeed())}\n`);
  await logIn(undefined, { NATS_URL: server.url, NATS_NKEY: seed });
  await logIn(`${server.url}?nkey=${seed}`, { NATS_CREDS: "unused" });
  await logIn(server.url, { NATS_USER: "ann", NATS_PASSWORD: "pw" });
  await assert.rejects(logIn(server.url), /Authorization Violation.*NATS_CREDS/);
  await assert.rejects(logIn(server.url, { NATS_NKEY: "SUSECRET" }), {
    message: "Cannot read the file that NATS_NKEY names: it does not exist",
  });
  await assert.rejects(logIn(`${server.url}?creds=${seed}`), /has no credentials of a NATS user/);
  await using limited = await open(`ann:pw@${server.address}?inbox_prefix=mine`);
  assert.match(limited.createInbox(), /^mine\./);
  await assert.rejects(limited.connection.request("nobody"), /no responders/);
});

test("a .creds file logs in, and is read again for the next connection", { skip }, async () => {
  const operator = nkeys.createOperator();
  const [system, first, second] = [1, 2, 3].map(() => nkeys.createAccount());
  const trusting = (account) => ({
    operator: jwt(operator, operator, "operator"),
    system_account: system.getPublicKey(),
    resolver: "MEMORY",
    resolver_preload: Object.fromEntries(
      [system, account].map((one) => [one.getPublicKey(), jwt(operator, one, "account")]),
    ),
  });
  const credsOf = (account, user = nkeys.createUser()) =>
    file(
      "user.creds",
      [["NATS USER JWT", jwt(account, user, "user")], ["USER NKEY SEED", Buffer.from(user.getSeed())]]
        .map(([name, content]) => `-----BEGIN ${name}-----\n${content}\n------END ${name}------\n`).join(
          "\n",
        ),
    );
  await using server = await serverWith(trusting(first));
  await using nats = await open(server.url, { NATS_CREDS: credsOf(first) });
  credsOf(second);
  file("nats.conf", JSON.stringify(trusting(second), null, 1));
  await server.kill();
  await until(() => !nats.connected);
  await server.restart();
  await until(() => nats.connected);
});

test("a server without TLS is refused at once if the address demands it", { skip }, async () => {
  await using server = await startServer("nats");
  await assert.rejects(logIn(`tls://${server.address}`), /tls.*Check the address and the certificates$/);
});

test("the refusal of a client without a certificate names the variables for one", { skip }, async () => {
  const [ca, cert, key] = [file("ca", CA_CERT), file("cert", SERVER_CERT), file("key", SERVER_KEY)];
  await using server = await startServer("nats", {
    args: ["--tlsverify", "--tlscacert", ca, "--tlscert", cert, "--tlskey", key],
  });
  // Let a minute pass at each look at the clock, so that muon does not wait for the server to start.
  let now = 0;
  const hurried = { ...clock, now: () => now += 60_000 };
  await assert.rejects(
    connectNats({ address: `tls://${server.address}`, clock: hurried, log: SILENT, tls: { ca: CA_CERT } }),
    /client certificate.*NATS_CERT and NATS_KEY/,
  );
});
