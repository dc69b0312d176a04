/** The store `cassandra`, on one node that has logins, and takes TLS and plain connections. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import driver from "cassandra-driver";
import { createService } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { recovered } from "../../../tests/support/faulty_store.ts";
import { dbOf, meshOn, sales, testRowStore } from "../../../tests/support/suites/row_stores.ts";
import { CLIENT, filesWith, NEXT, tlsFront } from "../../../tests/support/rotation.ts";
import { withStore } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, runCommand } from "../../../tools/runtimes.ts";
import { cassandra } from "../../../tools/servers/cassandra.ts";
import { startServer } from "../../../tools/servers/server.ts";

const skip = without("cassandra");
let starting;
const server = () => starting ??= startServer("cassandra", { kind: cassandra(secured) });
after(async () => (await starting)?.[Symbol.asyncDispose]());

function secured({ folder }) {
  writeFileSync(join(folder, "ca.pem"), CA_CERT);
  writeFileSync(join(folder, "node.pem"), SERVER_KEY + SERVER_CERT);
  return {
    ...{ authenticator: "PasswordAuthenticator", authorizer: "CassandraAuthorizer" },
    client_encryption_options: {
      ...{
        enabled: true,
        optional: true,
        keystore: join(folder, "node.pem"),
        truststore: join(folder, "ca.pem"),
      },
      ssl_context_factory: { class_name: "org.apache.cassandra.security.PEMBasedSslContextFactory" },
    },
  };
}

/** Runs statements as the superuser. Returns the rows of the last. */
async function cql(...statements) {
  const client = new driver.Client({
    contactPoints: [(await server()).address],
    localDataCenter: "datacenter1",
    credentials: { username: "cassandra", password: "cassandra" },
    isMetadataSyncEnabled: false,
  });
  try {
    let rows;
    for (const statement of statements) ({ rows } = await client.execute(statement));
    return rows;
  } finally {
    await client.shutdown();
  }
}

let keyspaces = 0;
const keyspace = () => `shop${keyspaces}`;
const urlOf = async (login) => `cassandra://${login}@${(await server()).address}/${keyspace()}`;

async function empty() {
  const old = keyspace();
  keyspaces++;
  await cql(
    `DROP KEYSPACE IF EXISTS ${old}`,
    `CREATE KEYSPACE ${keyspace()} WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}`,
  );
  return await urlOf("cassandra:cassandra");
}

const drop = () => cql(`DROP TABLE ${keyspace()}.muon_sales`);

describe("the store cassandra", { skip }, () => {
  test("other programs search its rows, and it finds theirs", async () => {
    await using mesh = await meshOn(`${await empty()}?dc=datacenter1&consistency=local_quorum`);
    const [rows, name] = [mesh.use(sales), `${keyspace()}.muon_sales`];
    await recovered(() => rows.count());
    await rows.set("1", { cents: 5 });
    const [{ json }] = await cql(`SELECT blobAsText(value) AS json FROM ${name} WHERE cents_number = 5`);
    assert.equal(json, '{"cents":5}');
    await cql(
      `INSERT INTO ${name} (key, value, revision, indexed) VALUES ('2', textAsBlob('{"cents":7}'), 1, 0) IF NOT EXISTS`,
    );
    assert.equal(await rows.count({ where: { cents: 7 } }), 1);
    await (await dbOf(mesh)).index("sales", "cents");
    assert.equal((await cql(`SELECT key FROM ${name} WHERE cents_number = 7`))[0].key, "2");
  });

  test("a revision grows although the last writer's clock was ahead", async () => {
    await using mesh = await meshOn(await empty());
    await recovered(() => mesh.use(sales).set("1", { cents: 5 }));
    await cql(`UPDATE ${keyspace()}.muon_sales SET revision = ${2 ** 52} WHERE key = '1' IF EXISTS`);
    assert.ok((await mesh.use(sales).set("1", { cents: 6 })).revision > 2 ** 52);
  });

  test("a role that may not create works on tables that exist, and is told what its owner must run", async () => {
    await using owner = await meshOn(await empty());
    await cql("CREATE ROLE ann WITH LOGIN = true AND PASSWORD = 's3cret'");
    await cql(...["SELECT", "MODIFY"].map((right) => `GRANT ${right} ON KEYSPACE ${keyspace()} TO ann`));
    await using ann = await meshOn(await urlOf("ann:s3cret"));
    const denied = { status: "failed_precondition", message: /no CREATE permission.*run: CREATE TABLE/ };
    await assert.rejects(ann.use(sales).set("1", { cents: 5 }), denied);
    await recovered(() => owner.use(sales).count());
    await ann.use(sales).set("1", { cents: 5 });
    assert.equal(await ann.use(sales).count({ where: { cents: 5 } }), 1);
  });

  test("a wrong login, keyspace or datacenter is no passing failure, and the error has no password", async () => {
    const url = await empty();
    for (
      const [db, cause] of [
        [await urlOf("cassandra:wr0ng"), /password are incorrect/],
        [url.replace("cassandra:cassandra@", ""), /demands a user and a password/],
        [`${url}x`, /keyspace shop\d+x does not exist/],
        [`${url}?dc=mars`, /mars.*datacenter1/],
      ]
    ) {
      await using mesh = await meshOn(db);
      await assert.rejects(mesh.use(sales).get("1"), (error) => {
        assert.match(error.message, cause);
        return !/wr0ng|cassandra:cassandra/.test(error.message) && error.status !== "unavailable";
      });
    }
  });

  test("a wrong datacenter ends the start of a service, and its process", async () => {
    const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/table_writer.ts", []);
    const places = { MICRO_DB: `${await empty()}?dc=mars`, MICRO_REGISTRY: "memory", MICRO_BROKER: "memory" };
    const options = { env: { ...process.env, ...env, ...places }, encoding: "utf8", timeout: 60_000 };
    const { status, stderr } = spawnSync(file, args, options);
    assert.deepEqual([status, /mars.*datacenter1/.test(stderr)], [1, true], stderr);
    await using service = createService({
      ...withStore({ kv: "memory:", db: places.MICRO_DB }),
      name: "shop",
      uses: [sales],
    });
    await assert.rejects(service.start(), { message: /table sales.*mars.*datacenter1/ });
  });

  test("no connection is left after a close, also if the driver has had to reconnect", async () => {
    const [url, { port, address }] = [await empty(), await server()];
    const open = new Set();
    const link = createServer((near) => {
      const far = connect(port, "127.0.0.1");
      open.add(near);
      for (const [one, other] of [[near, far], [far, near]]) {
        one.on("error", () => {}).on("close", () => (open.delete(one), other.destroy())).pipe(other);
      }
    });
    await once(link.listen(0, "127.0.0.1"), "listening");
    const cut = () => open.forEach((socket) => socket.destroy());
    using _ = { [Symbol.dispose]: () => void (link.close(), cut()) };
    for (let client = 0; client < 3; client++) {
      await using mesh = await meshOn(url.replace(address, `127.0.0.1:${link.address().port}`));
      for (let round = 0; round < 3; round++) {
        if (round > 0) cut();
        await recovered(() => mesh.use(sales).set("1", { cents: round }));
        // Once a reconnection is complete, the driver answers the next cut with two, which race.
        await sleep(1_000);
      }
    }
    await until(() => open.size === 0);
  });

  test("a newer format is refused", async () => {
    await using mesh = await meshOn(await empty());
    await cql(`CREATE TABLE ${keyspace()}.muon__format_2 (key text PRIMARY KEY)`);
    await assert.rejects(mesh.use(sales).get("1"), { message: /format 2/ });
  });

  test("TLS to a port without it asks about the port", async () => {
    const plain = createServer((socket) => socket.on("error", () => {}).resume().end("no TLS here"));
    await once(plain.listen(0, "127.0.0.1"), "listening");
    using _ = { [Symbol.dispose]: () => void plain.close() };
    await using mesh = await meshOn(`cassandra://127.0.0.1:${plain.address().port}/shop?tls=true`);
    await assert.rejects(mesh.use(sales).get("1"), { message: /TLS on this port/ });
  });

  test("a new connection has the authority that the file has by then", async () => {
    const [url, { port }] = [await empty(), await server()];
    using front = await tlsFront(port, { demandsCertificate: false });
    using files = filesWith(CLIENT);
    await using mesh = await meshOn(`${url.replace(`:${port}`, `:${front.port}`)}?ca=${files.path("ca")}`);
    await recovered(() => mesh.use(sales).set("1", { cents: 5 }));
    files.write(NEXT);
    await front.restart(NEXT);
    await until(() => mesh.use(sales).get("1"), { despiteErrors: true });
  });

  test("TLS checks the authority and the name", async () => {
    const [url, ca] = [await empty(), join((await server()).setup.folder, "ca.pem")];
    await using mesh = await meshOn(`${url}?ca=${ca}`);
    await recovered(() => mesh.use(sales).set("1", { cents: 5 }));
    assert.ok((await cql("SELECT ssl_enabled FROM system_views.clients")).some((row) => row.ssl_enabled));
    for (const options of ["tls=true", `ca=${ca}&servername=other.test`]) {
      await using wrong = await meshOn(`${url}?${options}`);
      await assert.rejects(wrong.use(sales).get("1"), { message: /certificate|altnames/i });
    }
  });
});

testRowStore({ name: "cassandra", skip, server, empty, drop });
