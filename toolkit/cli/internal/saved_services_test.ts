/** `muon check --save` and `--against`, where no service runs. */
// test: slow, on bun
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { runMuon } from "../../../tests/support/run_muon.ts";
import { ROOT } from "../../../tools/runtimes.ts";

const ADD =
  `@Method({ input: z.object({ default: z.string(), id: z.string().default(() => crypto.randomUUID()) }) }) add() {}`;
const DROP = "@Method() drop() {}";
const CLASSES = `import { z } from "zod";
import { Method, run, Service } from "../../mod.ts";
import { table } from "../../os/mod.ts";
table("rows", z.object({ text: z.string(), at: z.number().default(Math.random) }));
@Service("notes") class Notes { ${ADD} ${DROP} }
@Service("users") class Users { ${DROP} }
`;
const PROCESS = `${CLASSES} await run([Notes, Users]);`;
const WORKER = `${CLASSES} import { DurableObject, env } from "cloudflare:workers";
import { cloudflare } from "../../edge/cloudflare/mod.ts";
export class Room extends DurableObject { static size = env.SIZE; }
export default { fetch: cloudflare([Notes, Users]).fetch };`;

async function setUp(t) {
  const folder = await mkdtemp(join(ROOT, "toolkit", ".scratch-saved-"));
  t.after(() => rm(folder, { recursive: true, force: true }));
  const [entry, saved] = [join(folder, "main.ts"), join(folder, "services.json")];
  async function check(source, ...flags) {
    await writeFile(entry, source);
    const registry = new Proxy({}, { get: (_, name) => name === "name" ? "none" : undefined });
    return await runMuon(["check", entry, ...flags, `--timeout=${realLimit(120_000)}ms`], {
      code: { registry },
    });
  }
  return { entry, saved, check, read: () => readFile(saved, "utf8") };
}

for (const [name, source] of Object.entries({ "a process": PROCESS, "a Worker": WORKER })) {
  test(`${name} is saved in a stable form, and compared with that file`, async (t) => {
    const { saved, check, read } = await setUp(t);
    assert.match((await check(source, "--save", saved)).text, /describes notes, users/);
    const first = await read();
    const both = ["--against", saved, "--save", saved];
    const same = await check(
      source.replace(`${ADD} ${DROP}`, `${DROP} ${ADD}`).replace("Notes, Users", "Users, Notes"),
      ...both,
    );
    assert.deepEqual([same.code, await read(), /!/.test(same.text)], [0, first, false], same.text);

    const changed = source.replace(DROP, "").replace('"users"', '"people"').replaceAll(
      "z.string(),",
      "z.number(),",
    );
    const { text, code } = await check(changed, ...both);
    for (
      const line of [
        /Notes\.Drop/,
        /input\.default/,
        /table rows: .*text/,
        /users is in none/,
        /people .*it is not in/,
      ]
    ) {
      assert.match(text, line);
    }
    assert.doesNotMatch(text, /no longer declared/);
    assert.deepEqual([code, await read()], [1, first]);
  });
}

test("a missing, damaged or foreign file fails the check, and is not overwritten", async (t) => {
  const { entry, saved, check } = await setUp(t);
  assert.match((await check(PROCESS, "--against", saved)).text, /Cannot read[^]*--save/);
  const service = { name: "a", version: "1", endpoints: [{}], subscriptions: [] };
  for (
    const text of [
      "",
      "null",
      ...[[], [null], [service]].map((services) => JSON.stringify({ format: 1, services })),
    ]
  ) {
    await writeFile(saved, text);
    assert.match((await check(PROCESS, "--against", saved)).text, /is not a file of muon check/);
  }
  await writeFile(saved, '{ "format": 2 }');
  assert.match((await check(PROCESS, "--against", saved)).text, /a later version of muon/);
  assert.equal((await check(PROCESS, "--save", entry)).code, 2);
  assert.equal(await readFile(entry, "utf8"), PROCESS);
  assert.match((await check("export {};", "--save", saved)).text, /name the entry file/);
  const undecided = PROCESS.replace("Method, run", "Method, Subscribe, run").replace(
    DROP,
    '@Subscribe("a") a() {}',
  );
  const { text, code } = await check(undecided, "--save", `${saved}.new`);
  assert.deepEqual([/write either queue/.test(text), code], [true, 1]);
  const crash = 'if (process.argv.includes("--describe")) throw new Error("no database");';
  assert.match((await check(crash, "--save", saved)).text, /failed before.*no database/);
});

test("a method that has lost its last guard is a warning, and the exit code stays", async (t) => {
  const { saved, check } = await setUp(t);
  const program = (methods, start = "await run(Notes);") =>
    `import { Method, run, Service } from "../../mod.ts";
import { edge } from "../../edge/mod.ts";
import { allow, allowPublic, describeGuard } from "../../os/mod.ts";
const own = describeGuard((next) => next, { accepts: ["basic"] });
@Service("notes") class Notes {
  ${
      Object.entries(methods).map(([name, guards]) => `@Method({ interceptors: [${guards}] }) ${name}() {}`)
        .join("\n")
    }
}
${start}`;
  const before = { read: "allow()", write: "own", share: "allow(), own", login: "own", open: "" };
  const after = { read: "", write: "", share: "own", login: "allowPublic", open: "", added: "" };
  await check(program(before), "--save", saved);
  const { text, code } = await check(program(after), "--against", saved);
  assert.deepEqual(
    [code, text.match(/\S+(?= has lost its last guard)/g)],
    [0, ["Notes.Read", "Notes.Write"]],
    text,
  );
  const moved = await check(
    program(after, "export default edge(Notes, { interceptors: [own] });"),
    "--against",
    saved,
  );
  assert.deepEqual([moved.code, /lost its last guard/.test(moved.text)], [0, false], moved.text);
});
