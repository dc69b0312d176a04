import assert from "node:assert/strict";
import { test } from "node:test";
import { type } from "arktype";
import * as v from "valibot";
import * as z from "zod";
import * as mini from "zod/mini";
import { connect, SILENT, topic } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { asUnknownLibrary } from "../../../tests/support/unknown_library.ts";
import { inputShapeOf } from "./json_input.ts";
import { declaredPartOf, isPartOf } from "./declared_part.ts";

const ID = { id: "1" };
const ROW = { id: "1", password: "the hash" };
const [User, VUser] = [z.object({ id: z.string() }), v.object({ id: v.string() })];

/** Returns what a reader without the schema gets. */
async function sent(schema, event) {
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  await mesh.publish(topic("joined", schema), event);
  return (await Array.fromAsync(mesh.read("joined")))[0].event;
}

const Tree = z.object({
  id: z.string(),
  get children() {
    return z.array(Tree);
  },
});
const VTree = v.object({ id: v.string(), children: v.array(v.lazy(() => VTree)) });
const tree = (user) => ({ ...user, children: [{ ...user, children: [] }] });
const described = (input) => ({
  "~standard": {
    version: 1,
    vendor: "other",
    validate: (value) => ({ value }),
    jsonSchema: { input: () => input },
  },
});

/** Each has a schema, and a function that puts a user into an event. */
const DROPPED = {
  "an object": [User, (user) => user],
  "an asynchronous schema": [User.refine(() => Promise.resolve(true)), (user) => user],
  "a default and a transform, which are not sent": [
    z.object({ id: z.string().transform(Number), at: z.number().default(Math.random) }).transform((
      { id },
    ) => [id]),
    (user) => user,
  ],
  "wrappers": [z.object({ a: User.optional().nullable().readonly() }), (a) => ({ a })],
  "lists and tuples": [z.array(z.tuple([z.any(), User], User)), (user) => [[ROW, user, user]]],
  "a record": [z.record(z.string(), User), (password) => ({ password })],
  "a catchall": [z.object({}).catchall(User), (a) => ({ a })],
  "a map and a set": [z.map(z.string(), z.set(User)), (user) => new Map([["a", new Set([user])]])],
  "a date beside it": [z.object({ at: z.date(), user: User }), (user) => ({ at: new Date(0), user })],
  "a union with a scalar": [z.union([z.string(), z.null(), User]), (user) => user],
  "a key of another variant": [
    z.discriminatedUnion("kind", [
      User.extend({ kind: z.literal("a") }),
      z.object({ kind: z.enum(["b"]), password: z.string() }),
    ]),
    (user) => ({ ...user, kind: "a" }),
  ],
  "an intersection": [User.and(z.object({ n: z.number() })), (user) => ({ ...user, n: 1 })],
  "a recursive schema": [z.lazy(() => Tree), tree],
  "zod/mini": [mini.object({ id: mini.string(), n: mini._default(mini.number(), 1) }), (user) => user],
  "valibot with a transform": [v.pipe(VUser, v.transform(({ id }) => ({ name: id }))), (user) => user],
  "valibot's containers": [
    v.objectWithRest(
      { a: v.optional(v.record(v.string(), v.tuple([VUser]))) },
      v.map(v.string(), v.set(VUser)),
    ),
    (user) => ({ a: { b: [user] }, c: new Map([["d", new Set([user])]]) }),
  ],
  "valibot's variants": [
    v.variant("kind", [
      v.object({ ...VUser.entries, kind: v.picklist(["a"]) }),
      v.object({ kind: v.literal("b"), password: v.string() }),
    ]),
    (user) => ({ ...user, kind: "a" }),
  ],
  "valibot's recursion": [VTree, tree],
  "a library that has only JSON Schema, and keeps unknown keys": [
    described({ type: "object", properties: { id: { type: "string" } } }),
    (user) => user,
  ],
  "a library that does not describe its schemas": [
    asUnknownLibrary(z.object({ at: z.date(), users: z.array(User) })),
    (user) => ({ at: new Date(0), users: [user] }),
  ],
};
for (const [name, [schema, eventOf]] of Object.entries(DROPPED)) {
  test(`an undeclared key stays behind: ${name}`, async () => {
    const event = eventOf({ ...ROW });
    assert.deepEqual(await sent(schema, event), eventOf(ID));
    assert.deepEqual(event, eventOf(ROW), "the caller's value is not changed");
  });
}

const KEPT = {
  "any object of ArkType": type("object"),
  "any value": z.any(),
  "a loose object": User.loose(),
  "valibot's loose object": v.looseObject({}),
  "a union with any value": z.union([User, z.unknown()]),
  "a preprocess, which may read any key": z.preprocess(({ password }) => ({ id: password }), User),
  "a getter that chooses by the value": v.lazy((value) => value.password ? VUser : v.never()),
  "a transform that renames a key": z.object({ id: z.string(), password: z.string() }).transform((
    { password },
  ) => ({ hash: password })),
  "a transform of a library that does not describe its schemas": asUnknownLibrary(
    z.any().transform(({ password }) => ({ id: password })),
  ),
};
for (const [name, schema] of Object.entries(KEPT)) {
  test(`all keys are sent for ${name}`, async () => assert.deepEqual(await sent(schema, ROW), ROW));
}

test("an entity loses its undeclared keys, also those of its toJSON, and its cycles", async () => {
  const entity = Object.assign(new class Entity {}(), ROW);
  assert.deepEqual(await sent(User, Object.assign(entity, { self: entity })), ID);
  assert.deepEqual(await sent(User, { ...ID, toJSON: () => ROW }), ID);
});

test("a strict object still refuses an undeclared key", async () => {
  for (const schema of [User.strict(), v.strictObject(VUser.entries)]) {
    await assert.rejects(sent(schema, ROW), { status: "invalid_argument" });
  }
});

test("a schema that changes a date is no part of its input", () => {
  assert.equal(isPartOf({ at: new Date(1) }, { at: new Date(1), more: 1 }), true);
  assert.equal(isPartOf({ at: new Date(2) }, { at: new Date(1), more: 1 }), false);
});

test("a declared cycle is left to the codec, and a null stays", async () => {
  const root = { id: "1", children: [] };
  root.children.push(root);
  assert.equal(declaredPartOf(root, inputShapeOf(Tree)), root);
  assert.deepEqual(await sent(z.object({ user: User.nullable() }), { user: null, more: 1 }), { user: null });
});
