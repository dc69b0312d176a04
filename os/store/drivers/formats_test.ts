/** What the stores `cassandra` and `elasticsearch` do without a server: addresses, names, documents and statements. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseCassandraAddress } from "../../../engines/cassandra/store/client.ts";
import {
  cassandraTableNameOf,
  createTableStatement,
  indexAssignments,
  indexColumnsOf,
  searchesOf,
  tableIdentityOf,
} from "../../../engines/cassandra/store/format.ts";
import { parseElasticAddress } from "../../../engines/elasticsearch/store/client.ts";
import {
  aliasOf,
  documentOf,
  revisionOf,
  valueOf,
  versionOf,
} from "../../../engines/elasticsearch/store/format.ts";
import { isNamespace } from "../../../runtime/base/system/namespace.ts";
import { seeded } from "../../../runtime/base/system/random.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { matchesCondition, toDbValue } from "../internal/memory_search.ts";
import { compileQuery } from "../internal/query.ts";
import { rowLocationOf } from "./rows.ts";

function generator(seed) {
  const random = seeded(seed);
  const below = (limit) => Math.floor(random.next() * limit);
  const pick = (all) => all[below(all.length)];
  const word = (parts, most) => Array.from({ length: 1 + below(most) }, () => pick(parts)).join("");
  return { below, pick, word };
}

test("an option for TLS turns it on, and an invalid address is refused without its password", () => {
  const secure = (address) => parseElasticAddress(address).servers.map((one) => `${one.port} ${one.secure}`);
  assert.deepEqual(secure("a,b:1/shop"), ["9200 false", "1 false"]);
  assert.deepEqual(secure("a,b:1?ca=ca.pem"), ["9200 true", "1 true"]);
  assert.deepEqual(secure("https://a"), ["443 true"]);
  assert.equal(parseCassandraAddress("a/shop").secure, false);
  assert.equal(parseCassandraAddress("a/shop?ca=ca.pem").secure, true);
  const invalid = [
    [parseElasticAddress, ["", "a/Shop", "a/shop.eu", "a/*", "a?refresh=1", "a?other=1"]],
    [parseCassandraAddress, [
      "",
      "a",
      'a/sh"op',
      "a/shop?consistency=one",
      "a/shop?consistency=local_quorum",
    ]],
  ];
  for (const [parse, addresses] of invalid) {
    for (const address of addresses) {
      assert.throws(() => parse(`ann:s3cret@${address}`), /^TypeError: Address of (?!.*s3cret)/, address);
    }
  }
});

test("a key that could name another index, or none, is refused", () => {
  assert.deepEqual(rowLocationOf("orders/a/b"), { table: "orders", id: "a/b" });
  assert.deepEqual(rowLocationOf("muon.ready"), { table: "", id: "muon.ready" });
  for (const key of ["", "orders/", "*/1", "a,b/1", "a'/1", `orders/${"é".repeat(257)}`]) {
    assert.throws(() => rowLocationOf(key), { status: "invalid_argument" }, key);
  }
});

test("no two tables share a name, and a name tells its table", () => {
  const { pick, word } = generator(1);
  const [names, aliases] = [new Map(), new Map()];
  for (let n = 0; n < 5_000; n++) {
    const namespace = pick(["", word([..."ab-"], 5)]);
    if (namespace !== "" && !isNamespace(namespace)) continue;
    const owner = { namespace, table: pick(["", word([..."abA_.-"], pick([4, 4, 60]))]) };
    const [name, alias] = [cassandraTableNameOf(owner), aliasOf(`muon@${namespace}`, owner.table)];
    assert.match(name, /^[a-z\d_]{1,48}$/);
    assert.equal(alias, alias.toLowerCase());
    assert.deepEqual([names.get(name) ?? owner, aliases.get(alias) ?? owner], [owner, owner]);
    names.set(name, owner);
    aliases.set(alias, owner);
    assert.deepEqual(
      tableIdentityOf(name, /comment = '(.*)'/.exec(createTableStatement("shop", owner))[1]),
      owner,
    );
  }
  assert.equal(tableIdentityOf("orders", ""), undefined);
  assert.equal(tableIdentityOf(cassandraTableNameOf({ namespace: "", table: "A" }), "changed"), "unknown");
});

test("the stored names and documents stay as they are", () => {
  assert.equal(cassandraTableNameOf({ namespace: "eu-1", table: "orders" }), "muon_eu_1__orders");
  assert.equal(
    cassandraTableNameOf({ namespace: "", table: "acme.Orders" }),
    "muon_acme_orders___7cd05d23890af0e3",
  );
  assert.equal(aliasOf("muon", "acme.Orders"), "muon.acme.~orders");
  assert.deepEqual(documentOf(utf8('{"a":"x","b":true,"c":[1]}'), { key: "1" }), {
    ...{ a: "x", b: true, c: [1] },
    muon: { key: "1", fields: ["a", "b"], text: { a: "x" }, number: { b: 1 } },
  });
  assert.equal(revisionOf({ _primary_term: 1, _seq_no: 3 }, undefined), 2 ** 39 + 6);
});

test("a document gives back the bytes of its value", () => {
  const { pick, word } = generator(2);
  const names = ["a", "b", "1", "muon", "_id", "", "a.b", "__proto__", "é"];
  const parts = ["1", "1.0", "-0", "1e999", '"x"', '"\\u0078"', '"\\ud800"', "null", "[{}]", " true"];
  for (let n = 0; n < 3_000; n++) {
    const field = () => `"${pick(names)}":${pick(parts)}`;
    const json = pick([`{${field()}}`, `{${field()},${field()}}`, word([...parts, "{", "}"], 3)]);
    assert.equal(text(valueOf(JSON.parse(JSON.stringify(documentOf(utf8(json), { key: "1" }))))), json);
  }
});

test("a revision tells its version, unless the entry expires", () => {
  const { below } = generator(3);
  for (let n = 0; n < 1_000; n++) {
    const version = { _seq_no: below(2 ** 38), _primary_term: 1 + below(2 ** 14 - 1) };
    assert.deepEqual(versionOf(revisionOf(version, undefined)), version);
    assert.equal(versionOf(revisionOf(version, 1)), undefined);
  }
  assert.equal(revisionOf({ _seq_no: 2 ** 38, _primary_term: 1 }, undefined), undefined);
  assert.equal(revisionOf({ _seq_no: 0, _primary_term: 2 ** 14 }, undefined), undefined);
});

test("the searches for a query in Cassandra find each row that matches", () => {
  const { pick } = generator(4);
  const numbers = [-1, -0, 0, 1, 2.5];
  const values = [...numbers, null, true, "", "a", "1", "x".repeat(2_000)];
  const list = () => ({ in: [pick(values), pick(values)] });
  const condition = () =>
    pick([pick(values), list(), { to: pick(numbers) }, { ...list(), from: pick(numbers) }]);
  let matched = 0;
  for (let n = 0; n < 10_000; n++) {
    const row = { a: pick([...values, undefined]), b: pick([...values, {}]) };
    const { where } = compileQuery("t", {
      where: pick([{ a: condition() }, { a: condition(), b: condition() }]),
    });
    if (!where.every((one) => matchesCondition(toDbValue(row[one.field]), one))) continue;
    matched++;
    const [, [, ...cells]] = indexAssignments(utf8(JSON.stringify(row)), ["a", "b"]);
    const holds = ([cql, from, to]) => {
      const cell = cells[["a", "b"].flatMap(indexColumnsOf).indexOf(cql.split('"')[1])];
      return to === undefined ? Object.is(cell, from) : cell !== null && from <= cell && cell <= to;
    };
    assert.ok(searchesOf(where).some((search) => search.every(holds)), JSON.stringify([row, where]));
  }
  assert.ok(matched > 500);
});
