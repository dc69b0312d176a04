/** What a handler sends has only the keys that its schema declares, with each library and on each path. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type } from "arktype";
import * as v from "valibot";
import * as yup from "yup";
import * as z from "zod";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { Workflow, workflows } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";

const at = new Date(0);
const ROW = { id: "1", at, hash: "secret", roles: [{ name: "admin", hash: "secret" }] };
const DECLARED = { id: "1", at, roles: [{ name: "admin" }] };

async function sentWith(output, { isAsynchronous = false } = {}) {
  @Service("users")
  class Users {
    @Method({ output })
    get() {
      return ROW;
    }
    @Method({ output })
    async *list() {
      yield ROW;
    }
    @Method({ errors: { Taken: { status: "already_exists", data: output } } })
    create(_, ctx) {
      throw ctx.error("Taken", ROW);
    }
    @Workflow({ output })
    signUp() {
      return ROW;
    }
  }
  await using service = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Users);
  await service.start();
  const users = service.client("users");
  const run = workflows(service, "users").signUp("1");
  await run.start();
  const sent = [await users.get(), ...await Array.fromAsync(users.list()), await run.result()];
  return isAsynchronous ? sent : [...sent, await users.create().catch((error) => error.data)];
}

const yupFields = { id: yup.string(), at: yup.date(), roles: yup.array(yup.object({ name: yup.string() })) };
const SCHEMAS = {
  zod: z.object({ id: z.string(), at: z.date(), roles: z.array(z.object({ name: z.string() })) }),
  valibot: v.object({ id: v.string(), at: v.date(), roles: v.array(v.object({ name: v.string() })) }),
  arktype: type({ id: "string", at: "Date", roles: type({ name: "string" }).array() }),
  "arktype with a morph": type({ id: "string", at: "Date", roles: type({ name: "string" }).array() })
    .pipe((user) => ({ ...user })),
  yup: yup.object(yupFields),
  "yup with lazy": yup.lazy(() => yup.object({ ...yupFields, id: yup.lazy(() => yup.string()) })),
  "yup with when": yup.object({
    ...yupFields,
    roles: yup.array().when("id", { is: "1", then: () => yupFields.roles }),
  }),
  "yup with a tuple and a transform": yup.object({
    ...yupFields,
    roles: yup.tuple([yupFields.roles.innerType]),
  })
    .transform((row) => row),
};

for (const [name, schema] of Object.entries(SCHEMAS)) {
  test(`an output, an item, a run's result and an error's data lose undeclared keys: ${name}`, async () => {
    for (const value of await sentWith(schema, { isAsynchronous: name.startsWith("yup") })) {
      assert.deepEqual(value, DECLARED);
    }
    assert.equal(ROW.hash, "secret");
  });
}

test("a schema that takes any key keeps all", async () => {
  for (
    const schema of [
      z.looseObject({}),
      type("Record<string, unknown>"),
      type("object"),
      yup.object(),
      yup.mixed(),
    ]
  ) {
    for (const value of await sentWith(schema, { isAsynchronous: true })) assert.deepEqual(value, ROW);
  }
});

test("an output that does not fit is the fault of the server", async () => {
  await assert.rejects(sentWith(type({ id: "number" })), {
    status: "internal",
    detail: /output of Users.Get/,
  });
});
