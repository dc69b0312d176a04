import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { MuonError } from "../model/errors.ts";
import { type AnySchema, isSchema, jsonSchema, type StandardResult, validate } from "./schema.ts";

function fixed(result: StandardResult<unknown>): AnySchema {
  return { "~standard": { version: 1, vendor: "fixed", validate: () => result } };
}

function thrown(call: () => unknown): MuonError {
  try {
    call();
  } catch (error) {
    assert.ok(error instanceof MuonError);
    return error;
  }
  assert.fail("nothing was thrown");
}

describe("validate", () => {
  test("validate returns the parsed value synchronously", () => {
    const schema = z.object({ n: z.coerce.number().default(1) });
    assert.deepEqual(validate(schema, { n: "2" }, "input"), { n: 2 });
    assert.deepEqual(validate(schema, {}, "input"), { n: 1 });
    assert.equal(validate(v.pipe(v.string(), v.toUpperCase()), "a", "input"), "A");
  });

  test("validate returns a promise only if the schema library does", async () => {
    const schema = z.string().refine((text) => Promise.resolve(text !== "no"));
    const yes = validate(schema, "yes", "input");
    assert.ok(yes instanceof Promise);
    assert.equal(await yes, "yes");
    await assert.rejects(async () => await validate(schema, "no", "input"), MuonError);
  });

  test("a validation error names the value, the path and the problem", () => {
    const schema = z.object({ users: z.array(z.object({ name: z.string() })) });
    const error = thrown(() => validate(schema, { users: [{ name: 1 }] }, "input of Greeter.Hello"));
    assert.equal(error.status, "invalid_argument");
    assert.match(error.detail, /^The input of Greeter.Hello does not fit its schema: users\[0\]\.name: /);
    const [details] = error.details!;
    assert.equal(details!.type, "muon.Issues");
    assert.equal((details!.value as { path: string }[])[0]!.path, "users[0].name");
    assert.match(thrown(() => validate(z.string(), 1, "input")).detail, /: \(root\): /);
  });

  test("awaits a promise that is no instance of the global Promise", async () => {
    // deno-lint-ignore no-explicit-any
    const later = { then: (resolve: any) => resolve({ issues: [{ message: "is taken" }] }) } as any;
    await assert.rejects(async () => await validate(fixed(later), "a", "input"), /is taken/);
  });

  test("a value is rejected if its schema returns no result", () => {
    for (const result of [undefined, null, "ok", true, {}, { issues: null }, { issues: "none" }]) {
      const error = thrown(() => validate(fixed(result as never), "a", "input of Greeter.Hello"));
      assert.equal(error.status, "internal");
      assert.match(error.detail, /schema of the input of Greeter.Hello returned neither a value nor issues/);
    }
  });

  test("an invalid output is an error with status internal", () => {
    assert.equal(thrown(() => validate(z.string(), 1, "output", "internal")).status, "internal");
  });

  test("path parts may be objects, as in valibot", () => {
    const schema = v.object({ users: v.array(v.object({ name: v.string() })) });
    assert.match(thrown(() => validate(schema, { users: [{}] }, "input")).detail, /users\[0\]\.name: /);
  });

  test("many issues are counted, not listed", () => {
    const issues = Array.from({ length: 60 }, (_, i) => ({ message: `no ${i}`, path: [i] }));
    const error = thrown(() => validate(fixed({ issues }), 1, "input"));
    assert.match(error.detail, /\[4\]: no 4; and 55 more$/);
    assert.equal((error.details![0]!.value as unknown[]).length, 50);
  });
});

describe("jsonSchema", () => {
  test("is derived with zod, for each side", () => {
    const schema = z.object({ name: z.string().min(1), n: z.number().default(1) });
    const input = jsonSchema(schema, "input");
    assert.equal(input.note, undefined);
    assert.equal(input.schema.type, "object");
    assert.deepEqual(input.schema.required, ["name"]);
    assert.deepEqual((input.schema.properties as Record<string, unknown>).name, {
      type: "string",
      minLength: 1,
    });
    assert.deepEqual(jsonSchema(schema, "output").schema.required, ["name", "n"]);
    JSON.stringify(input.schema);
  });

  test("jsonSchema is empty, with a reason, if JSON Schema cannot express the schema", () => {
    for (
      const schema of [
        z.map(z.string(), z.string()),
        z.instanceof(URL),
        z.custom(() => true),
      ]
    ) {
      const { schema: derived, note } = jsonSchema(schema, "input");
      assert.deepEqual(derived, {});
      assert.match(note!, /\S/);
    }
    const { schema, note } = jsonSchema(z.object({ at: z.date(), name: z.string() }), "input");
    assert.deepEqual(schema.properties, { at: { "x-type": "Date" }, name: { type: "string" } });
    assert.match(note!, /\S/);
    assert.equal(jsonSchema(z.instanceof(Uint8Array), "input").schema["x-type"], "Uint8Array");
    const transform = z.string().transform(Number);
    assert.equal(jsonSchema(transform, "input").schema.type, "string");
    assert.deepEqual(jsonSchema(transform, "output").schema, {});
  });

  test("jsonSchema is empty, with a reason, if the library does not support it or there is no schema", () => {
    assert.match(jsonSchema(v.string(), "input").note!, /^valibot gives no Standard JSON Schema/);
    assert.deepEqual(jsonSchema(undefined, "output").schema, {});
  });
});

describe("isSchema", () => {
  test("isSchema is true for schemas of any library, also for functions", () => {
    const callable = Object.assign(() => {}, fixed({ value: 1 }));
    for (const schema of [z.string(), v.string(), fixed({ value: 1 }), callable]) assert.ok(isSchema(schema));
  });

  test("isSchema is false for any other value", () => {
    for (const value of [undefined, null, 1, "a", {}, () => {}, { "~standard": {} }, { "~standard": null }]) {
      assert.equal(isSchema(value), false);
    }
  });
});

test("valibot's converter is asked to keep what it can, and to mark dates, bigints and bytes", () => {
  const fields = { at: v.date(), id: v.bigint(), data: v.instance(Uint8Array), other: v.symbol() };
  // As @valibot/to-json-schema does.
  const input = ({ libraryOptions: { errorMode, overrideSchema } = {} }: { libraryOptions? }) => {
    if (errorMode !== "ignore") throw new Error('The "date" schema cannot be converted to JSON Schema.');
    const properties = Object.entries(fields).map((
      [name, valibotSchema],
    ) => [name, overrideSchema({ valibotSchema, jsonSchema: {} }) ?? {}]);
    return { properties: Object.fromEntries(properties) };
  };
  const standard = { ...v.object(fields)["~standard"], jsonSchema: { input, output: input } };
  assert.deepEqual(jsonSchema({ "~standard": standard }, "input").schema.properties, {
    at: { "x-type": "Date" },
    id: { "x-type": "bigint" },
    data: { "x-type": "Uint8Array" },
    other: {},
  });
});
