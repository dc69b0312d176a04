/** `task mutate` on a small project. Its first run downloads Stryker. */
// test: once
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { spawnOn } from "../../tests/support/processes.ts";

const ACCOUNT = `export function withdraw(balance: number, amount: number, log: Console): number {
  if (amount > balance) throw new RangeError("the balance is too low");
  log.info("withdrawn", { amount });
  return balance - amount;
}
export function deposit(balance: number, amount: number): number {
  return balance + amount;
}
export function fee(amount: number): number {
  return amount / 100;
}
`;
const HEAD = `import assert from "node:assert/strict";\nimport { test } from "node:test";\n`;
const FILES = {
  "package.json": `{ "type": "module" }`,
  "bank/account.ts": ACCOUNT,
  "bank/account_test.ts": `${HEAD}import { withdraw } from "./account.ts";
test("withdraws", () => {
  assert.equal(withdraw(10, 3, console), 7);
  assert.throws(() => withdraw(10, 11, console), RangeError);
});`,
  "bank/unrelated_test.ts": `${HEAD}test("fails, and reaches no mutant", () => assert.fail());`,
  "far/main.ts": `import { deposit } from "../bank/account.ts";\nconsole.log(String(deposit(1, 2)));`,
  "far/child_test.ts": `${HEAD}import { execFileSync } from "node:child_process";
test("deposits", () => assert.equal(String(execFileSync(process.execPath, ["far/main.ts"], { cwd: import.meta.dirname + "/.." })), "3\\n"));`,
  "broken/fee.ts": `export const fee = () => 1 + 1;`,
  "broken/fee_test.ts": `${HEAD}import { fee } from "./fee.ts";\ntest("is 3", () => assert.equal(fee(), 3));`,
  "loop/count.ts": `export function count(n: number) {\n  while (n > 0)\n    n--;\n  return n;\n}`,
  "loop/count_test.ts":
    `${HEAD}import { count } from "./count.ts";\ntest("ends", () => assert.equal(count(3), 0));`,
};

const root = await mkdtemp(join(tmpdir(), "muon-mutate-test-"));
after(() => rm(root, { recursive: true }));
for (const [file, text] of Object.entries(FILES)) {
  await mkdir(dirname(join(root, file)), { recursive: true });
  await writeFile(join(root, file), text);
}

async function mutate(...args) {
  await using command = spawnOn("deno", "tools/mutate/main.ts", { args: [`--root=${root}`, ...args] });
  const code = await command.exited;
  const left = command.stdout.match(/(?<=\] )(Survived|NoCoverage): .*\n.*\n.*/g) ?? [];
  return { code, output: command.stdout + command.stderr, left: left.sort() };
}

test("prints the mutants that no test notices, leaves out messages, and changes no file", async () => {
  const { code, output, left } = await mutate("bank/account.ts:1-5");
  assert.deepEqual(left, [
    "Survived: bank/account.ts:2:7\n- amount > balance\n+ amount >= balance",
  ], output);
  assert.equal(code, 1);
  assert.equal(await readFile(join(root, "bank/account.ts"), "utf8"), ACCOUNT);
});

test("tells mutants that no test reaches, and sees those that a child process reaches", async () => {
  const { output, left } = await mutate("bank/account.ts:6-11", "--tests=far/");
  assert.match(output, /2 of 4 mutants killed \(50 %\), 0 of them by a timeout\. No test reaches 2\./);
  assert.match(left[0], /^NoCoverage: bank\/account\.ts:10:10\n- amount \/ 100\n\+ amount \* 100$/);
});

test("the seed picks the sample", async () => {
  const sample = async (seed) => await mutate("bank/account.ts", "--sample=6", `--seed=${seed}`);
  const first = await sample(1);
  assert.match(first.output, /Trying 6 of \d\d mutants[^]* of 6 mutants killed/);
  assert.deepEqual((await sample(1)).left, first.left);
  assert.notDeepEqual((await sample(2)).left, first.left);
});

test("a mutant that hangs counts as killed, and the command passes if none is left", async () => {
  const { code, output } = await mutate("loop/count.ts:3-3");
  assert.match(output, /1 of 1 mutants killed \(100 %\), 1 of them by a timeout/);
  assert.match(output, /Timeout: loop\/count\.ts:3:5\n- n--\n\+ n\+\+/);
  assert.equal(code, 0);
});

test("stops if a covering test fails without a mutant, or none covers the file", async () => {
  const broken = await mutate("broken/fee.ts");
  assert.match(broken.output, /broken\/fee_test\.ts fails without a mutant/);
  const uncovered = await mutate("loop/count.ts", "--tests=bank/account");
  assert.match(uncovered.output, /No test reaches a mutant/);
  assert.deepEqual([broken.code, uncovered.code], [2, 2]);
});

test("says what is wrong with its command line", async () => {
  for (
    const [args, message] of [
      [[], /Name a source file/],
      [["bank/nothing.ts"], /bank\/nothing\.ts: name a source file/],
      ...["0-2", "5-3", "90-99"].map((range) => [[`bank/account.ts:${range}`], /has the lines 1-11/]),
      [["bank/account_test.ts"], /name a source file/],
      [["bank/account.ts", "--tests=nowhere"], /no \*_test\.ts has "nowhere"/],
      [["bank/account.ts", "--sample=0"], /--sample=0: a whole number above 0/],
    ]
  ) {
    const { code, output } = await mutate(...args);
    assert.match(output, message);
    assert.equal(code, 2);
  }
});
