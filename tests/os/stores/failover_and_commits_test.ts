/** Which set-ups of PostgreSQL muon refuses, and which it makes durable itself. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { createService, SILENT } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../support/command.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql, standbyOf } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";

const skip = without("postgres", "pgbouncer");
const orders = kv("orders", z.string());
const urlOf = (...servers) => `postgres://postgres@${servers.map(({ address }) => address)}/postgres`;

/** Starts a service that has its store and its broker at the URL, and writes to both. */
async function startShop(url, options = {}) {
  const service = createService({
    name: "shop",
    registry: "memory",
    log: SILENT,
    uses: [orders],
    broker: url,
    settings: { kv: url },
    ...options,
  });
  await service.start();
  await service.use(orders).set("1", "tea");
  await service.publish("placed", "1");
  return service;
}

const risksOf = async (service) => (await service.call("shop", "Debug.Health")).risks;

/** Returns the values of `synchronous_commit` with which a new service writes an entry and an event. */
async function commitModesOf(server, url, options) {
  await psql(server, "TRUNCATE modes");
  await using _shop = await startShop(url, options);
  return await psql(server, "SELECT string_agg(DISTINCT name || ' ' || mode, ', ') FROM modes");
}

test(
  "fsync off is accepted, and muon's own writes never have synchronous_commit off",
  { skip },
  async (t) => {
    await using server = await startServer("postgres", {
      args: ["-c", "fsync=off", "-c", "synchronous_commit=off"],
    });
    await using pooler = await startServer("postgres", poolerOf(server));
    await (await startShop(server.url)).stop();
    await psql(
      server,
      "CREATE TABLE modes (name text, mode text)",
      `CREATE FUNCTION record_mode() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      INSERT INTO public.modes VALUES (TG_TABLE_NAME, current_setting('synchronous_commit')); RETURN NULL; END $$`,
      ...["muon_kv", "muon_broker_event"].map((table) =>
        `CREATE TRIGGER modes AFTER INSERT OR UPDATE ON ${table} FOR EACH ROW EXECUTE FUNCTION record_mode()`
      ),
    );
    const modes = (mode) => `muon_broker_event ${mode}, muon_kv ${mode}`;
    assert.equal(await commitModesOf(server, server.url), modes("on"));
    assert.equal(await commitModesOf(server, pooler.url), modes("on"));
    assert.equal(await psql(pooler, "SHOW synchronous_commit"), "off");
    assert.equal(await commitModesOf(server, server.url, { acceptDataLoss: true }), modes("off"));
    assert.equal(
      await commitModesOf(server, pooler.url, { acceptDataLoss: ["postgres-broker"] }),
      "muon_broker_event off, muon_kv on",
    );
    const withMode = (url, mode) => `${url}?options=-c%20synchronous_commit%3D${mode}`;
    assert.equal(await commitModesOf(server, withMode(server.url, "remote_apply")), modes("remote_apply"));
    assert.equal(await commitModesOf(server, withMode(server.url, "local")), modes("local"));
    assert.equal(await commitModesOf(server, withMode(urlOf(server, server), "local")), modes("on"));

    const folder = mkdtempSync(join(tmpdir(), "muon-backup-"));
    t.after(() => rmSync(folder, { recursive: true }));
    const backup = await runMuon(
      `store backup ${join(folder, "backup")} --registry memory --kv ${pooler.url}`,
    );
    assert.doesNotMatch(backup, /error|exit/);
  },
);

test("two poolers of one database need no standby", { skip }, async () => {
  await using server = await startServer("postgres");
  await using first = await startServer("postgres", poolerOf(server));
  await using second = await startServer("postgres", poolerOf(server));
  await using shop = await startShop(urlOf(first, second));
  assert.equal(await risksOf(shop), undefined);
});

test("a missing standby is refused only for new tables, and is a finding afterwards", { skip }, async (t) => {
  await using primary = await startServer("postgres");
  await using standby = await startServer("postgres", standbyOf(primary));
  const url = urlOf(primary, standby);
  const refusal = (part) => new RegExp(`waits for no standby.*MUON_ACCEPT_DATA_LOSS=${part}`);
  await assert.rejects(startShop(url, { broker: "memory" }), refusal("postgres-store"));
  await assert.rejects(startShop(url, { settings: { kv: "memory" } }), refusal("postgres-broker"));
  const waitForStandbys = async (server, names) => {
    await psql(server, `ALTER SYSTEM SET synchronous_standby_names = '${names}'`, "SELECT pg_reload_conf()");
    await until(async () => await psql(server, "SHOW synchronous_standby_names") === names);
  };
  await waitForStandbys(primary, "*");
  await (await startShop(url)).stop();

  await primary.kill();
  await psql(standby, "SELECT pg_promote()");
  const folder = mkdtempSync(join(tmpdir(), "muon-nodes-"));
  t.after(() => rmSync(folder, { recursive: true }));
  await using shop = await startShop(url, { registry: "file", registryAddress: folder });
  await until(async () => Object.keys(await risksOf(shop) ?? {}).length === 2);
  assert.match(await shop.metrics(), /^muon_data_at_risk{part="postgres-store"} 1$/m);
  assert.equal((await fetch(`http://${shop.address}/readyz`)).status, 200);
  const findings = await runMuon(`doctor --registry file --registry_address ${folder} --broker ${url}`);
  assert.match(findings, /data of shop is at risk: PostgreSQL waits for no standby[^]*=postgres-store/);
  assert.doesNotMatch(findings, /exit/);
  await assert.rejects(startShop(url, { namespace: "new" }), /waits for no standby/);

  await using _newStandby = await startServer("postgres", standbyOf(standby));
  await waitForStandbys(standby, "*");
  await until(async () => await risksOf(shop) === undefined, { limit: 60_000 });
});
