import assert from "node:assert/strict";
import { test } from "node:test";
import { contentTextOf, contentTextOfClaims } from "./content.ts";

/** The source is a text, so that no compiler rewrites it. Each call creates a new class, as another process does. */
const instanceOf = (source) =>
  Object.assign(new Function("tenant", "tenants", `return new (${source})()`)("a", new WeakMap()), { id: 1 });

test("an entity whose methods use only its fields has the same content in each process", () => {
  for (
    const members of [
      "mayOrder() { return true; }",
      "get name() { return `user ${this.id}`; }",
      "has(role) { /* the user's roles */ return this.roles?.some((own) => own === role || own === 'admin'); }",
      "async pay(a, b) { const sum = a + b; if (sum > 1e3) throw new Error('too much'); }",
      "toJSON() { return { kind: 1, ...this.fields }; }",
    ]
  ) {
    const source = `class User extends (class { ${members} }) {}`;
    assert.equal(typeof contentTextOf(instanceOf(source)), "string", members);
    assert.equal(contentTextOf(instanceOf(source)), contentTextOf(instanceOf(source)), members);
  }
});

test("an entity that may hide a tenant has no content", () => {
  for (
    const members of [
      "#tenant = tenant; of() { return this.#tenant; }",
      "#tenant = tenant; static of(user) { return user.#tenant; }",
      "constructor() { tenants.set(this, tenant); }",
      "of() { return tenants.get(this); }",
      "get of() { return tenant; }",
      "safe() {} of() { return { tenant }; }",
      "of() { return [...tenant]; }",
      "of() { return this.id ? tenant : 0; }",
      "of() { return `of ${tenant}`; }",
      "of() { return `of ${`${tenant}`}`; }",
      "of() { return `of ${JSON.stringify({ tenant })}`; }",
      "of() { return /'/ && tenant && /'/; }",
      "of(own = tenant) { return own; }",
      "static of() { return tenant; } of() { return this.constructor.of(); }",
      "static tenant = tenant;",
      "static { this.prototype.tenant = tenant; }",
      "of = () => tenant;",
      "[Symbol()] = tenant;",
      "constructor() { Object.defineProperty(this, 'of', { enumerable: true, get() { throw 1; } }); }",
    ]
  ) {
    assert.equal(contentTextOf([instanceOf(`class { ${members} }`)]), undefined, members);
    assert.equal(contentTextOf(instanceOf(`class extends (class { ${members} }) {}`)), undefined, members);
  }
  const cyclic = {};
  cyclic.self = cyclic;
  const heir = Object.assign(Object.create({ tenant: "a" }), { id: 1 });
  for (const value of [cyclic, heir, Symbol(), new (class {})(), instanceOf("class extends Map {}")]) {
    assert.equal(contentTextOf(value), undefined);
  }
});

test("different values have different contents", () => {
  const values = [
    ...["class A {}", "class B {}", "class A { of() { return 1; } }", "class A { of() { return 2; } }"].map(
      instanceOf,
    ),
    ...[{ id: 1 }, { id: "1" }, { of: 1 }, null, [1, 2], [2, 1], new Set([1, 2]), { path: [1, 2] }, {
      path: [2, 1],
    }],
    ...[{ roles: new Map([[1, 2]]) }, { roles: new Map([[2, 1]]) }],
    ...[1, 2].flatMap((n) => [new Date(n), Uint8Array.of(n), new URL(`http://localhost/${n}`)]),
  ];
  assert.equal(new Set(values.map((value) => contentTextOf(value)).filter(Boolean)).size, values.length);
});

test("the order of fields makes no difference", () => {
  assert.equal(contentTextOf({ a: 1, b: { c: 2, d: 3 } }), contentTextOf({ b: { d: 3, c: 2 }, a: 1 }));
});

test("only whole texts may change places in a claim", () => {
  assert.equal(
    contentTextOfClaims({ "cognito:groups": ["a", "b"] }),
    contentTextOfClaims({ "cognito:groups": ["b", "a"] }),
  );
  assert.notEqual(contentTextOfClaims({ scope: "tenant:12" }), contentTextOfClaims({ scope: "tenant:21" }));
  assert.notEqual(contentTextOfClaims({ scope: [1, 2] }), contentTextOfClaims({ scope: [2, 1] }));
});
