// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { describe, test } from "node:test";
import { headlinesByFile, headlinesOf, withHeadlines } from "./headlines.ts";
import { page } from "./page.ts";
import { PAGES } from "./page_sections.ts";
import { perCall, type Question } from "./question.ts";
import { questions, runsOf } from "./questions.ts";
import { best, figureOf, judge, mark, median, plain, table } from "./report.ts";
import { readResult, type RuntimeResult } from "./results.ts";

const SECTIONS = Object.values(PAGES).flatMap(({ sections }) => sections);
const toyPage = (sections, answers) => page({ introduction: "# Toys", sections }, answers);

const nothing = { script: "none.ts" };
const question: Question = {
  name: "toy",
  asks: "Which is it?",
  calls: 10,
  variants: [
    { name: "limit a", kind: "limit", load: nothing },
    { name: "limit b", kind: "limit", load: nothing },
    { name: "muon", kind: "muon", load: nothing },
    { name: "peer x", kind: "peer", load: nothing },
    { name: "peer y", kind: "peer", load: nothing },
    { name: "peer z", kind: "peer", load: nothing },
  ],
  measures: [
    { key: "cpu", title: "CPU a call", unit: "µs", ratio: true },
    { key: "rate", title: "calls", unit: "/s", digits: 0, better: "high" },
  ],
  baseline: { kind: "limit" },
  figures: perCall,
  goals: [
    { says: "near the limit", measure: "cpu", divide: "muon", by: ["limit a", "limit b"], atMost: 1.25 },
    {
      says: "far from peers",
      measure: "cpu",
      divide: { kind: "peer" },
      by: "muon",
      atLeast: { bun: 4, node: 5 },
    },
    { says: "faster", measure: "rate", divide: "muon", by: { kind: "peer" }, atLeast: 2 },
    { says: "cheap", measure: "cpu", divide: "muon", atMost: 2.4 },
    { says: "unlike Go", measure: "cpu", divide: "muon", by: { kind: "go" }, atMost: 1 },
  ],
};
const rounds = (...figures: [cpu: number, rate: number][]) => ({
  rounds: figures.map(([cpu, rate]) => ({ cpu, rate })),
});
const result: RuntimeResult = {
  date: "2026-01-02T03:04:05.678Z",
  command: "deno task bench toy",
  machine: "2 cores",
  load: 0.125,
  versions: { bun: "1.2.3" },
  commit: "abc",
  calls: 1000,
  inflight: 64,
  rounds: 3,
  variants: {
    "limit a": rounds([3, 100], [9, 300], [2.2, 200]),
    "limit b": rounds([2, 90], [2, 80], [2, 70]),
    "muon": rounds([2.5, 400], [2.5, 1_400], [2.5, 1_200]),
    "peer x": rounds([11, 10], [12, 10], [13, 10]),
    "peer y": rounds([20, 700], [20, 600], [20, 500]),
    "peer z": {
      rounds: [],
      error:
        'peers/z.ts ended before it said "ready": at /home/me/z.ts:1\nTypeError: no | z in /home/me/lib.js\n',
    },
  },
};

describe("what figures come to", () => {
  test("the median of an odd and of an even count", () => {
    assert.equal(median([9, 1, 3]), 3);
    assert.equal(median([9, 1, 3, 4]), 3.5);
  });

  test("a figure is the median of its rounds, for rates too", () => {
    const [cpu, rate] = question.measures;
    const { rounds } = result.variants["limit a"]!;
    assert.equal(figureOf(rounds, cpu!), 3);
    assert.equal(figureOf(rounds, rate!), 200);
    assert.equal(figureOf([], cpu!), undefined);
  });

  test("the best of several, of a kind, of those that were measured", () => {
    const [cpu, rate] = question.measures;
    const of = { question, result, measure: cpu! };
    assert.deepEqual(best(["limit a", "limit b"], of), { name: "limit b", value: 2 });
    assert.deepEqual(best({ kind: "peer" }, of), { name: "peer x", value: 12 });
    assert.deepEqual(best({ kind: "peer" }, { ...of, measure: rate! }), { name: "peer y", value: 600 });
    assert.equal(best({ kind: "go" }, of), undefined);
  });

  test("goals: met, missed, unknown, and not asked of a runtime", () => {
    const bun = judge(question, "bun", result);
    assert.deepEqual(bun.map(({ met }) => met), [true, true, true, false, undefined]);
    assert.deepEqual(bun.map(({ bound }) => bound), ["≤ 1.25", "≥ 4", "≥ 2", "≤ 2.4", "≤ 1"]);
    assert.deepEqual(bun.map(({ value }) => value), [1.25, 4.8, 2, 2.5, undefined]);
    assert.deepEqual(bun[1]!.between, ["peer x", "muon"]);
    assert.deepEqual(bun.map(mark), ["✓ 1.25", "✓ 4.80", "✓ 2.00", "✗ 2.50", "not measured"]);
    assert.equal(judge(question, "node", result)[1]!.met, false);
    assert.deepEqual(
      judge(question, "deno", result).map(({ goal }) => goal.says),
      ["near the limit", "faster", "cheap", "unlike Go"],
    );
  });

  test("a ratio is that of the two medians, so that it agrees with the figures beside it", () => {
    const variants = {
      "limit a": rounds([2, 0], [8, 0], [4, 0]),
      "muon": rounds([2.25, 0], [9, 0], [6, 0]),
    };
    const goals = [question.goals[0]!];
    assert.equal(judge({ ...question, goals }, "bun", { ...result, variants })[0]!.value, 1.5);
  });

  test("a goal about a measure that is none", () => {
    const goals = [{ says: "?", measure: "p50", divide: "muon", atMost: 1 }];
    assert.throws(() => judge({ ...question, goals }, "bun", result), /"p50", which is none of its measures/);
  });

  test("a table: ratios to the baseline, raw values, and why a peer does not run, without this machine's paths", () => {
    assert.deepEqual(table(question, result), [
      ["", "CPU a call, µs", "×", "calls, /s", "rounds (CPU a call)"],
      ["limit a", "3.00", "1.50", "200", "3.00 · 9.00 · 2.20"],
      ["limit b", "2.00", "1.00", "80", "2.00 · 2.00 · 2.00"],
      ["muon", "2.50", "1.25", "1,200", "2.50 · 2.50 · 2.50"],
      ["peer x", "12.00", "6.00", "10", "11.00 · 12.00 · 13.00"],
      ["peer y", "20.00", "10.00", "600", "20.00 · 20.00 · 20.00"],
      ["peer z", "–", "–", "–", "does not run: TypeError: no | z in lib.js"],
    ]);
  });

  test("a table for a terminal", () => {
    const rows = [["", "µs", "rounds"], ["limit a", "3.00", "1 | 2"], ["b", "12.00", "3"]];
    assert.equal(
      plain(rows),
      [
        "            µs  rounds",
        "limit a   3.00  1 | 2",
        "b        12.00  3",
      ].join("\n"),
    );
  });

  test("the page has a column for each runtime, the command and the machine", () => {
    const row = { title: "muon", question: "toy", measure: "cpu", of: "muon" };
    const pageOf = (...rows) =>
      toyPage([{ title: "Toys", tables: [{ head: "µs", rows }] }], [{ question, result: { bun: result } }]);
    const text = pageOf(row, { ...row, title: "a peer", of: { kind: "peer" }, by: "muon" }, {
      ...row,
      of: "peer z",
    });
    for (
      const part of [
        "deno task bench toy\n",
        "| µs | Deno | Bun | Node |",
        "| muon | – | 2.50 | – |\n| a peer | – | 12.00 (4.80 ×) | – |\n| muon | – | – | – |",
        "2 cores",
        "bun 1.2.3",
      ]
    ) assert.ok(text.includes(part), `${part}\nis not in\n${text}`);
    assert.throws(() => pageOf({ ...row, by: "peer w" }), /toy has no variant "peer w"/);
    assert.throws(() => pageOf({ ...row, question: "other" }), /no question "other"/);
    assert.throws(() => pageOf({ ...row, measure: "p50" }), /none of its measures/);
  });

  test("the page marks the figures that are from one round", () => {
    const rows = [{ title: "muon", question: "toy", measure: "cpu", of: "muon" }];
    const sections = [{ title: "Toys", tables: [{ head: "µs", rows }] }];
    const pageOf = (rounds) =>
      toyPage(sections, [{ question, result: { bun: result, node: { ...result, rounds } } }]);
    assert.match(pageOf(1), /\| 2\.50 \| 2\.50 † \|[^]*† .* one round/);
    assert.doesNotMatch(pageOf(3), /†/);
  });

  test("a stored result can lack a column that was added later", () => {
    const variants = { muon: { rounds: [{ rate: 5 }] } };
    assert.deepEqual(table(question, { ...result, variants })[1], ["muon", "–", "–", "5", ""]);
  });

  test("the pages show each question, with the stored results", async () => {
    const all = await questions();
    const shown = SECTIONS.flatMap(({ tables }) =>
      tables.flatMap(({ rows }) => rows.map((row) => row.question))
    );
    assert.deepEqual(new Set(shown), new Set(all.map(({ name }) => name)));
    const answers = await Promise.all(
      all.map(async (one) => ({ question: one, result: await readResult(one.name) })),
    );
    const words = (text) => text.match(/[\p{L}\d.]+/gu);
    for (const [name, content] of Object.entries(PAGES)) {
      const written = await readFile(new URL(`../${name}`, import.meta.url), "utf8");
      assert.deepEqual(words(written), words(page(content, answers)), "run `deno task bench --report`");
      assert.ok(written.split("\n").length < 300);
    }
  });

  test("a ratio can name the best of the peers", () => {
    const row = {
      title: "muon",
      question: "toy",
      measure: "cpu",
      of: "muon",
      by: { kind: "peer" },
      namesBest: true,
    };
    const text = toyPage([{ title: "Toys", tables: [{ head: "µs", rows: [row] }] }], [{
      question,
      result: { bun: result },
    }]);
    assert.ok(text.includes("| 2.50 (0.21 × peer x) |"), text);
  });

  test("the README's table is replaced, and needs a stored result for each figure", () => {
    const headline = {
      title: "a call",
      question: "toy",
      measure: "cpu",
      runtime: "bun",
      of: "muon",
      beside: { X: "peer x" },
    };
    const answers = [{ question, result: { bun: result } }];
    const readme = "| other |\n\n## Speed\n\n| old |\n| --- |\n\nText.\n";
    assert.equal(
      withHeadlines(readme, [headline], answers),
      "| other |\n\n## Speed\n\n| what | muon | compared |\n| --- | --- | --- |\n| a call | 2.5 µs | X 12 µs |\n\nText.\n",
    );
    assert.throws(() => withHeadlines("# muon\n", [headline], answers), /no table/);
    assert.throws(
      () => withHeadlines(readme, [{ ...headline, runtime: "node" }], answers),
      /bench toy --runtime node/,
    );
    assert.throws(
      () => withHeadlines(readme, [{ ...headline, beside: { Z: "peer z" } }], answers),
      /a result of "peer z"/,
    );
  });

  test("the README and the manual show the stored results", async () => {
    const answers = await Promise.all(
      (await questions()).map(async (one) => ({ question: one, result: await readResult(one.name) })),
    );
    const words = (text) => text.match(/[\p{L}\d.]+/gu);
    for (const [name, headlines] of Object.entries(headlinesByFile(answers))) {
      const written = await readFile(new URL(`../${name}`, import.meta.url), "utf8");
      assert.deepEqual(
        words(written),
        words(withHeadlines(written, headlines, answers)),
        "run `deno task bench --report`",
      );
    }
  });

  test("the README's first rows are the best and the worst call on any runtime", async () => {
    const costing = (muon) => ({
      ...result,
      variants: { muon: { rounds: [{ cpu: muon }] }, Hono: { rounds: [{ cpu: 10 }] } },
    });
    const stored = {
      workload_order: { bun: costing(9), node: costing(3) },
      documents_map: { deno: costing(14), bun: costing(12) },
    };
    const answers = (await questions()).map((one) => ({ question: one, result: stored[one.name] ?? {} }));
    const [first, second] = headlinesOf(answers);
    assert.deepEqual([first.question, first.runtime], ["workload_order", "node"]);
    assert.deepEqual([second.question, second.runtime], ["documents_map", "deno"]);
    assert.match(second.title, /worst call: a world map.*, on Deno/);
  });

  test("the README has the best and the worst request to the shop, on any runtime", async () => {
    const peer = { one: 100, small: 100, large: 100, place: 1000, contended: 1000 };
    const costing = (muon) => ({
      ...result,
      variants: { muon: { rounds: [{ ...peer, ...muon }] }, "Hono, Drizzle and pg-boss": { rounds: [peer] } },
    });
    const stored = { bun: costing({ one: 90, large: 300 }), deno: costing({ place: 700, contended: 2000 }) };
    const answers = (await questions()).map((one) => (
      { question: one, result: one.name === "application" ? stored : {} }
    ));
    const text = withHeadlines("## Speed\n\n| old |\n", headlinesOf(answers).slice(0, 2), answers);
    assert.match(text, /best request: place an order.*, on Deno \| 700 µs \| Hono.* 1,000 µs/);
    assert.match(text, /worst request: .* large customer.*, on Bun \| 300 µs \| Hono.* 100 µs/);
  });

  test("the stored results of questions that take turns are from one run", async () => {
    for (const together of runsOf(await questions())) {
      const results = await Promise.all(together.map(({ name }) => readResult(name)));
      const dates = results.map((one) => Object.values(one).map(({ date }) => date));
      for (const other of dates) assert.deepEqual(other, dates[0], together[0].name);
    }
  });

  test("a bound stands for a figure only if its goal is met", () => {
    const rows = [{ title: "muon", question: "toy", measure: "cpu", of: "muon", showsBound: true }];
    const pageOf = (atMost) =>
      toyPage([{ title: "Toys", tables: [{ head: "µs", rows }] }], [{
        question: { ...question, goals: [{ says: "", measure: "cpu", divide: "muon", atMost }] },
        result: { bun: result },
      }]);
    assert.match(pageOf(3), /\| ≤ 3 \|/);
    assert.match(pageOf(2), /\| 2\.50 \|/);
  });

  test("a section's command measures all that the section shows", async () => {
    const answers = (await questions()).map((one) => ({ question: one, result: {} }));
    for (const section of SECTIONS) {
      const [, names] = toyPage([section], answers).match(/^deno task bench (.+)$/m);
      const measured = (await questions(names.split(" "))).map(({ name }) => name);
      const shown = section.tables.flatMap(({ rows }) => rows.map((row) => row.question));
      assert.deepEqual(shown.filter((name) => !measured.includes(name)), [], section.title);
    }
  });

  test("figures a call, of what was measured", () => {
    const load = { calls: 1000, cpu: 2000, elapsed: 500, p50: 0.1, p99: 0.9 };
    const figures = perCall({ load, serverCpu: 1000, serverMemory: { begin: 0, end: 0 } });
    assert.deepEqual(figures, { client: 2, server: 1, cpu: 3, p50: 0.1, p99: 0.9, rate: 2000 });
  });
});
