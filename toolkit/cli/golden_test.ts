/**
 * Runs each line `$ muon …` in `golden/*.txt`, and compares the output with the lines below it. To add a case, add such
 * a line, run this test with `WRITE_GOLDEN=1`, and read what it wrote.
 *
 * The commands of a file share one virtual shop. A command with a comment gets a new shop, in the situations that the
 * comment names. Tests with real servers and programs write `golden/real/`.
 */
// test: slow, on bun
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { assertGolden } from "../../tests/support/command.ts";
import { FILES } from "../../tests/support/golden/files.ts";
import { Run } from "../../tests/support/golden/run.ts";
import { Shop } from "../../tests/support/golden/shop.ts";
import { SITUATIONS } from "../../tests/support/golden/situations.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { COMMANDS } from "./commands.ts";

const TOOLKIT = join(ROOT, "toolkit");
const GOLDEN = join(TOOLKIT, "cli", "golden");
/** Commands that print source code, with and without `--json`. */
const WITHOUT_JSON = ["completion", "types"];

const scratch = mkdtempSync(join(tmpdir(), "muon-golden-"));
before(() => {
  process.chdir(scratch);
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  }
});
after(() => {
  process.chdir(ROOT);
  rmSync(scratch, { recursive: true });
});

for (const file of readdirSync(GOLDEN).filter((name) => name.endsWith(".txt")).sort()) {
  test(`the commands in golden/${file} print what it shows`, async () => {
    await using shared = await Shop.open();
    const texts = [];
    const lines = readFileSync(join(GOLDEN, file), "utf8").matchAll(/^\$ muon(.*?)(?: +# (.*))?$/gm);
    for (const [line, command = "", comment] of lines) {
      await using own = comment === undefined ? undefined : await Shop.open();
      const run = new Run(own ?? shared, command);
      for (const name of comment?.split(", ") ?? []) {
        assert.ok(SITUATIONS[name], `tests/support/golden/situations.ts has no "${name}"`);
        await SITUATIONS[name](run);
      }
      texts.push(`${line}\n${await run.transcript()}`);
    }
    assertGolden(file.replace(".txt", ""), texts.join("\n"));
  });
}

test("each command has its help and a successful run in a golden file, also with --json", () => {
  const lines = transcripts().filter((text) => !/^exit [12]$/m.test(text)).map((text) =>
    text.split("\n")[0]!
  );
  const missing = COMMANDS.flatMap(({ name }) => [
    `help ${name}$`,
    `${name}\\b(?!.*--(json|help))`,
    ...WITHOUT_JSON.includes(name) ? [] : [`${name} .*--json`],
  ]).filter((pattern) => !lines.some((line) => new RegExp(`^\\$ muon ${pattern}`).test(line)));
  assert.deepEqual(missing, []);
});

test("each error in a golden file has a next step, and only a bug is reported as one", () => {
  for (const text of transcripts()) {
    for (const error of text.split(/^(?:2> )?(?:error {2}|\{"id":"[^"]*","code")/m).slice(1)) {
      assert.match(error, / {4}→ \S|"next":"\S/, text);
    }
    assert.equal(text.includes("Unexpected error"), text.includes("has a bug"), text);
  }
});

test("with --json, each line of output is JSON", () => {
  for (const text of transcripts().filter((text) => /^\$.* --json/.test(text))) {
    for (const line of text.split("\n").slice(1).filter((line) => !/^(exit \d+)?$/.test(line))) {
      assert.doesNotThrow(() => JSON.parse(line.replace(/^2> /, "")), text);
    }
  }
});

test("the text of each error in toolkit/ and web/ is in a golden file", () => {
  const shown = transcripts().join("");
  const sources = [TOOLKIT, join(ROOT, "web")].flatMap((folder) => read(folder, /(?<!_test)\.ts$/));
  const texts = sources.flatMap((source) =>
    [...source.matchAll(/\b(?:wrongUse|new (?:Command|Option)Error|writeFailure|writeNote|io\.err)\(/g)]
      .flatMap((call) => stringsOfCall(source.slice(call.index + call[0].length)))
  );
  assert.ok(texts.length > 200, "the search finds the errors");
  // A single word may be a status or a key, which is not printed.
  assert.deepEqual(texts.filter((text) => text.includes(" ") && !shown.includes(text)), []);
});

/** Returns the texts of the files below a folder. */
function read(folder: string, name: RegExp): string[] {
  // Other tests create and remove hidden folders.
  return readdirSync(folder, { withFileTypes: true }).filter((entry) => !entry.name.startsWith(".")).flatMap(
    (entry) => {
      const path = join(folder, entry.name);
      return entry.isDirectory() ? read(path, name) : name.test(path) ? [readFileSync(path, "utf8")] : [];
    },
  );
}

/** Returns each command in the golden files, with its output. */
function transcripts(): string[] {
  return read(GOLDEN, /\.txt$/).flatMap((text) => text.split(/^(?=\$ muon|@muon)/m));
}

/**
 * Returns the fixed parts of the strings and templates in a call, line by line. TypeScript 7 has no stable API to parse it.
 *
 * @param source The code after the opening parenthesis.
 */
function stringsOfCall(source: string): string[] {
  const open = ["("];
  const strings = [""];
  for (const [token] of source.matchAll(/\\.|\$\{|[^]/g)) {
    const inner = open.at(-1);
    if (inner === undefined) break;
    if (!"\"'`".includes(inner)) {
      if ("\"'`({".includes(token)) open.push(token);
      else if (")}".includes(token)) open.pop();
    } else if (token === inner || token === "${" || token === "\\n") {
      strings.push("");
      if (token === inner) open.pop();
      else if (token === "${") open.push("{");
    } else strings[strings.length - 1] += token.at(-1)!;
  }
  return strings.filter((text) => text !== "");
}
