/**
 * Runs the compiler over the type tests beside this file, in both decorator dialects. A `@ts-expect-error` that
 * expects nothing is a diagnostic too, so none at all means that every misuse is refused and every use let through.
 */

// test: once
// test: heavy
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { typeErrors } from "../support/type_errors.ts";

const here = fileURLToPath(new URL(".", import.meta.url));
const tsc = fileURLToPath(new URL("../../node_modules/typescript/bin/tsc", import.meta.url));

/** What tsc says about a project. `node` by name: the test itself may run on Deno or Bun. */
function diagnostics(project: string): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile("node", [tsc, "-p", project, "--pretty", "false"], (error, stdout, stderr) => {
      if (error !== null && typeof error.code !== "number") reject(error);
      else resolve(stdout + stderr);
    });
  });
}

describe("types", () => {
  test("muon, its use and its misuse compile in a project without strictNullChecks", async () => {
    assert.equal(await diagnostics(join(here, "tsconfig.loose.json")), "");
  });

  test("a check of single files reports a wrong use of muon, and an error that was expected in vain", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-types-"));
    try {
      const lines = [
        'import { run } from "@muon/muon";',
        "export const count: number = run;",
        "// @ts-expect-error",
        "export const one: number = 1;",
      ];
      await writeFile(join(folder, "wrong.mts"), lines.join("\n"));
      const config = {
        extends: join(here, "../../tsconfig.json"),
        compilerOptions: { types: [] },
        include: ["wrong.mts"],
      };
      await writeFile(join(folder, "tsconfig.json"), JSON.stringify(config));
      const errors = await typeErrors(join(folder, "tsconfig.json"));
      assert.deepEqual(errors.match(/(?<=wrong\.mts:)\d+: error TS\d+/g), [
        "2: error TS2322",
        "3: error TS2578",
      ]);
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  for (const dialect of ["standard", "legacy"]) {
    test(`use and misuse of decorators and clients, ${dialect} dialect`, async () => {
      assert.equal(await diagnostics(join(here, `tsconfig.${dialect}.json`)), "");
    });

    test(`a misuse is explained, ${dialect} dialect`, async () => {
      const folder = await mkdtemp(join(tmpdir(), "muon-types-"));
      try {
        const root = fileURLToPath(new URL("../..", import.meta.url));
        await writeFile(join(folder, "misuse.ts"), misuse(root));
        await writeFile(
          join(folder, "tsconfig.json"),
          JSON.stringify({ extends: join(here, `tsconfig.${dialect}.json`), include: ["misuse.ts"] }),
        );
        const text = await diagnostics(join(folder, "tsconfig.json"));
        const errors = text.trimEnd().split(/\n(?=\S)/);
        assert.equal(errors.length, MISUSES.length, text);
        MISUSES.forEach(([, words], at) => {
          assert.ok(
            errors[at].includes(`misuse.ts(${at + FIRST_LINE},`) && errors[at].includes(words),
            errors[at],
          );
          if (words.startsWith("http:")) return;
          // The cause comes first, and the method once.
          assert.match(errors[at], /^\S+ error TS1270: Decorator function return type 'Misfit<"[^\n]*$/);
          assert.ok(errors[at].length - errors[at].indexOf("error") < 400, errors[at]);
        });
      } finally {
        await rm(folder, { recursive: true });
      }
    });
  }
});

const FIRST_LINE = 11;

/** Members of a class, each with what its error says. */
const MISUSES = [
  ["@Method({ input: Name }) (_: { nam: string }) {}", '<"input.nam is not in the schema">'],
  ["@Method({ input: Name }) (_: { name: number }) {}", '<"input.name has the wrong type">'],
  ["@Method({ input: Name.partial() }) (_: Name) {}", '<"input.name may be undefined">'],
  ["@Method({ input: User }) (_: { id: string }) {}", '<"input.roles is missing in the parameter">'],
  ["@Method({ input: z.string() }) (_: string | number) {}", '<"input has the wrong type">'],
  ["@Method({ input: Name }) (_: AsyncIterable<{ name: 1 }>) {}", '<"input item.name has the wrong type">'],
  ["@Method({ input: z.string().transform(Number) }) (_: number) {}", "the type Input<typeof schema>"],
  ['@Method({ input: z.string() }) (_ = "x") {}', "the parameter is optional, and the input schema is not"],
  ["@Method({ input: Name }) (_: Name, __: number) {}", "takes its input, then a Context"],
  [
    "@Method() (_: void, __: Context & Throws<{ No: { status: 'not_found' } }>) {}",
    "lacks the option errors",
  ],
  ["@Method() (_: Name) {}", "the method takes an input, but has no input schema"],
  ["@Method() (_: unknown) {}", "the method takes an input, but has no input schema"],
  ['@Method({ output: Name }) () { return { nam: "" }; }', '<"result.name is missing">'],
  ["@Method({ output: Name }) () {}", '<"result is missing">'],
  ["@Method({ output: Name }) async () { return [name].find(Boolean); }", '<"result may be undefined">'],
  ['@Method({ output: Name }) () { return { name: "" as string | null }; }', '<"result.name may be null">'],
  [
    '@Method({ output: User }) async () { return { id: "", roles: [{ name: 1 }] }; }',
    '<"result.roles[].name has the wrong type">',
  ],
  ["@Method({ output: z.array(Name) }) (): readonly Name[] { return []; }", "result is readonly"],
  [
    '@Method({ output: z.object({ state: z.enum(["a", "b"]) }) }) () { return { state: "a" }; }',
    "result.state is any string, and not one of the schema's: declare the return type",
  ],
  [
    '@Method({ output: z.union([Name.extend({ is: z.literal("a") }), User.extend({ is: z.literal("b") })]) }) ' +
    '() { return { is: "a" as const, name: 1 }; }',
    '<"result.name has the wrong type">',
  ],
  [
    "@Method({ output: z.record(z.string(), Name) }) () { return { a: { name: 1 } }; }",
    '<"result.*.name has the wrong type">',
  ],
  [
    "@Method({ output: z.object({ at: z.date() }) }) () { return { at: 1 }; }",
    '<"result.at has the wrong type">',
  ],
  ["@Method({ output: Name }) async *() { yield { name: 1 }; }", '<"result item.name has the wrong type">'],
  ["@Method() () { return name; }", "the method returns an output, but has no output schema"],
  [
    "@Method({ output: Name }) () { return row; }",
    '<"result.paid never arrives: add it to the output schema, or declare a return type without it">',
  ],
  ["@Method({ output: z.array(Name) }) () { return [row]; }", '<"result[].paid never arrives'],
  [
    '@Method({ output: User }) async () { return { id: "", roles: [row] }; }',
    '<"result.roles[].paid never arrives',
  ],
  [
    "@Method({ output: z.object({ by: Name.nullable() }) }) () { return { by: row as typeof row | null }; }",
    '<"result.by.paid never arrives',
  ],
  [
    "@Method({ output: z.record(z.string(), Name) }) () { return { a: row }; }",
    '<"result.*.paid never arrives',
  ],
  [
    '@Method({ output: z.union([Name, User]) }) () { return { name: "", neither: 1 }; }',
    "result.neither never",
  ],
  ['@Method({ output: Name }) () { return JSON.parse(""); }', "the method returns `any`"],
  ['@Method({ output: Name }) async () { return JSON.parse(""); }', "the method returns `any`"],
  ["@Method({ output: Name }) async (): Promise<AsyncIterable<Name>> { throw 1; }", "a promise of a stream"],
  [
    '@Method({ output: Name, kind: "server" }) () { return name; }',
    "kind is 'server', but the method is of the kind 'unary'",
  ],
  ['@Subscribe("a", { input: Name }) (_: { name: number }) {}', '<"event.name has the wrong type">'],
  ['@Subscribe("a", { input: Name }) (_: { id: string }) {}', '<"event.id is not in the schema">'],
  ['@Subscribe("a") (_: Name) {}', "event is unknown: give the topic a schema"],
  ['@Subscribe("a", { input: Name }) (_: Name) { return 1; }', "an event has no response"],
  ["@Workflow({ input: Name }) (_: { name: number }, __: Flow) {}", '<"input.name has the wrong type">'],
  [
    "@Workflow({ output: Name }) async (_: void, __: Flow) { return { name: 1 }; }",
    '<"result.name has the wrong type">',
  ],
  ["@Workflow() (_: void, __: number) {}", "give the second parameter the type Flow"],
  ['@Method({ input: Name, http: "GET /users/:id" }) (_: Name) {}', "http: the input has no field 'id'"],
  ['@Method({ http: "/users" }) () {}', "http: write a method and a path, as GET /users/:id"],
];

function misuse(root: string): string {
  const from = (path: string) => JSON.stringify(join(root, path));
  const members = MISUSES.map(([code], at) => code.replace(/(?<=[})"(]\) (?:async \*?)?)\(/, `m${at}(`));
  return `import { z } from ${from("node_modules/zod/index.js")};
import { Method } from ${from("decorators/method.ts")};
import type { Context } from ${from("runtime/base/model/context.ts")};
import type { Throws } from ${from("runtime/base/model/declared_errors.ts")};
import { Subscribe } from ${from("decorators/subscribe.ts")};
import { type Flow, Workflow } from ${from("os/mod.ts")};
const Name = z.object({ name: z.string() }), User = z.object({ id: z.string(), roles: z.array(Name) });
type Name = { name: string };
const name = { name: "" }, row = { name: "", paid: true };
class Misuse {
${members.join("\n")}
}
export { Misuse };
`;
}
