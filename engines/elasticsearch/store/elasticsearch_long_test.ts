/** The store `elasticsearch`, on OpenSearch. That has no security plugin here, so a proxy stands in for TLS and logins. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { sharedServers } from "../../../tests/support/stores.ts";
import { dbOf, meshOn, sales, testRowStore } from "../../../tests/support/suites/row_stores.ts";
import { without } from "../../../tools/programs.ts";

const skip = without("opensearch");
const { serverOf } = sharedServers();
const server = () => serverOf("opensearch");

async function rest(method, path, body) {
  const init = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  return await (await fetch(`http://${(await server()).address}/${path}`, init)).json();
}

async function empty() {
  await rest("DELETE", "shop*");
  // Each shard has sequence numbers of its own.
  const template = { settings: { number_of_shards: 3 } };
  await rest("PUT", "_index_template/shop", { index_patterns: ["shop.t@*", "shop.orders@*"], template });
  return `${(await server()).url}/shop`;
}

testRowStore({
  name: "opensearch",
  skip,
  ttl: 1_500,
  server,
  empty,
  drop: () => rest("DELETE", "shop.sales@1"),
});

describe("the store elasticsearch", { skip }, () => {
  test("other programs read and sum its rows, and it finds theirs", async () => {
    await using mesh = await meshOn(await empty());
    const rows = mesh.use(sales);
    await rows.set("1", { cents: 5 });
    assert.equal(await rows.count({ where: { cents: 5 } }), 1);
    assert.equal((await rest("GET", "shop.sales/_doc/1"))._source.cents, 5);
    await rest("PUT", "shop.sales/_doc/2", { cents: 7 });
    const entry = await rows.entry("2");
    assert.deepEqual(entry.value, { cents: 7 });
    await until(async () => await rows.count({ where: { cents: 7 } }) === 1, { despiteErrors: true });
    assert.deepEqual(await rows.entry("2"), entry);
    const aggs = { all: { sum: { field: "muon.number.cents" } } };
    assert.equal((await rest("POST", "shop.sales/_search", { aggs })).aggregations.all.value, 12);
  });

  test("an index that was deleted is created again, and one of another program is left alone", async () => {
    await using mesh = await meshOn(await empty());
    const rows = mesh.use(sales);
    await rows.set("1", { cents: 5 });
    await empty();
    await rows.set("2", { cents: 5 });
    assert.equal((await rest("GET", "shop.sales/_mapping"))["shop.sales@1"].mappings.dynamic, "false");
    await empty();
    await rest("PUT", "shop.sales/_doc/1?refresh", { cents: 1 });
    await assert.rejects(rows.set("1", { cents: 2 }), {
      status: "failed_precondition",
      message: /shop\.sales/,
    });
    await assert.rejects(rows.count(), { status: "failed_precondition", message: /not muon's/ });
    assert.deepEqual(await Array.fromAsync((await dbOf(mesh)).list("")), []);
    assert.deepEqual((await rest("GET", "shop.sales/_doc/1"))._source, { cents: 1 });
    assert.equal(
      (await rest("GET", "shop.sales/_mapping"))["shop.sales"].mappings.properties.muon,
      undefined,
    );
  });

  test("a bulk load of another program is indexed in few requests", async () => {
    await using mesh = await meshOn(await empty());
    await mesh.use(sales).count();
    const body = Array.from({ length: 5_000 }, (_, n) => `{"index":{"_id":"${n}"}}\n{"cents":1}\n`).join("");
    const init = { method: "POST", headers: { "content-type": "application/x-ndjson" }, body };
    await (await fetch(`http://${(await server()).address}/shop.sales/_bulk`, init)).text();
    const bulks = async () =>
      Object.values((await rest("GET", "_nodes/usage")).nodes)[0].rest_actions.bulk_action;
    const before = await bulks();
    await until(async () => await mesh.use(sales).count({ where: { cents: 1 } }) === 5_000, {
      despiteErrors: true,
    });
    assert.ok(await bulks() - before < 20);
  });

  test("a query that waits too long for the rows of another program says so", async () => {
    const machine = await system();
    let hurries = false;
    const after = (ms, late, ...more) => {
      if (!hurries || ms !== 3_500) return machine.clock.after(ms, late, ...more);
      const timer = setInterval(late, 1);
      return { cancel: () => clearInterval(timer) };
    };
    const url = await empty();
    await using owner = await meshOn(url);
    await owner.use(sales).count();
    await using mesh = await meshOn(url, { system: { ...machine, clock: { ...machine.clock, after } } });
    await rest("PUT", "shop.sales/_doc/1", { cents: 1 });
    hurries = true;
    await assert.rejects(mesh.use(sales).count(), { status: "unavailable", message: /still indexes rows/ });
    await until(async () => await mesh.use(sales).count() === 1, { despiteErrors: true });
  });

  test("a closed index is the same error for all operations", async () => {
    await using mesh = await meshOn(await empty());
    const rows = mesh.use(sales);
    await rows.count();
    await rest("POST", "shop.sales/_close");
    for (const work of [() => rows.get("1"), () => rows.count(), () => rows.set("1", { cents: 1 })]) {
      await assert.rejects(work(), { status: "failed_precondition", message: /closed/ });
    }
    await rest("POST", "shop.sales/_open");
  });

  test("a full disk is resource_exhausted, and a newer format is refused", async () => {
    const url = await empty();
    await using mesh = await meshOn(url);
    await mesh.use(sales).set("1", { cents: 5 });
    await rest("PUT", "shop.sales/_mapping", { _meta: { muon: { format: 2, table: "sales" } } });
    await assert.rejects(mesh.use(sales).count(), { status: "failed_precondition", message: /format 2/ });
    await rest("PUT", "shop.sales/_settings", { "index.blocks.read_only_allow_delete": true });
    await assert.rejects(mesh.use(sales).set("2", { cents: 5 }), { status: "resource_exhausted" });
  });

  test("a range with a very long end is refused", async () => {
    await using mesh = await meshOn(await empty());
    const count = (length) => mesh.use(sales).count({ where: { cents: { from: "x".repeat(length) } } });
    assert.equal(await count(900), 0);
    await assert.rejects(count(901), { status: "unimplemented" });
  });

  test("expired rows are deleted", async () => {
    const machine = await system();
    const after = (ms, ...more) => machine.clock.after(ms === 60_000 ? 100 : ms, ...more);
    await using mesh = await meshOn(await empty(), {
      system: { ...machine, clock: { ...machine.clock, after } },
    });
    await mesh.use(sales).set("stays", { cents: 5 }, { ttl: 600_000 });
    await mesh.use(sales).set("goes", { cents: 5 }, { ttl: 1 });
    await until(async () => !(await rest("GET", "shop.sales/_doc/goes")).found, { despiteErrors: true });
    assert.deepEqual(await mesh.use(sales).get("stays"), { cents: 5 });
  });

  test("TLS is verified, a wrong password is named but not shown, and a reader needs no other right", async () => {
    await using owner = await meshOn(await empty());
    await owner.use(sales).set("1", { cents: 5 });
    await owner.use(sales).count();
    const { address, setup } = await server();
    const proxy = createServer({ cert: SERVER_CERT, key: SERVER_KEY }, async (request, response) => {
      const { method, url, headers } = request;
      const body = await buffer(request);
      const known = headers.authorization === `Basic ${btoa("ann:s3cret")}`;
      if (!known || method !== "GET" && !/_search|_mget/.test(url)) {
        return response.writeHead(known ? 403 : 401).end(
          '{"error":{"type":"security_exception","reason":"no"}}',
        );
      }
      const init = {
        method,
        headers: { "content-type": "application/json" },
        body: body.length ? body : undefined,
      };
      const answer = await fetch(`http://${address}${url}`, init);
      response.writeHead(answer.status).end(await answer.text());
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    const ca = join(setup.folder, "ca.pem");
    writeFileSync(ca, CA_CERT);
    const as = (login, options) =>
      meshOn(`elasticsearch://${login}@127.0.0.1:${proxy.address().port}/shop?${options}`);
    try {
      await using reader = await as("ann:s3cret", `ca=${ca}&refresh=false`);
      assert.equal(await reader.use(sales).count({ where: { cents: 5 } }), 1);
      await assert.rejects(reader.use(sales).delete("1"), {
        status: "failed_precondition",
        message: /403 security/,
      });
      await using wrong = await as("ann:wr0ng", `ca=${ca}`);
      await assert.rejects(wrong.use(sales).get("1"), {
        status: "failed_precondition",
        message: /^(?!.*wr0ng).*401/,
      });
      await using untrusting = await as("ann:s3cret", "tls=true");
      await assert.rejects(untrusting.use(sales).get("1"), { message: /certificate/i });
    } finally {
      proxy.close();
      proxy.closeAllConnections();
    }
  });
});
