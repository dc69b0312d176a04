/**
 * Makes a page with figures from the stored results.
 *
 * @module
 */
import { type Runtime, RUNTIMES } from "../tools/runtimes.ts";
import type { Question, Who } from "./question.ts";
import { best, judge, measureOf, number } from "./report.ts";
import type { Result } from "./results.ts";

/** One figure for each runtime. */
export interface Row {
  readonly title: string;
  readonly question: string;
  /** The key of one of the question's measures. */
  readonly measure: string;
  readonly of: Who;
  /** What the figure is compared with. */
  readonly by?: Who | undefined;
  /** Whether the ratio names the variant that was the best of `by`. @default {false} */
  readonly namesBest?: boolean;
  /** For a figure that is mostly noise: whether the bound of its goal stands for it, if the goal is met. @default {false} */
  readonly showsBound?: boolean;
}

/** A table whose columns are the runtimes. */
export interface Table {
  /** What was measured, and how. */
  readonly text?: string;
  /** The figures' name and unit. */
  readonly head: string;
  readonly rows: readonly Row[];
  /** Whether the figures are those of workerd, to which Bun only sends requests. @default {false} */
  readonly onWorkerd?: boolean;
  /**
   * For figures that do not depend on the runtime: the variant of each column, by its title. It replaces `of` in each row.
   * Only muon's figures get a ratio.
   *
   * @default {the columns are the runtimes}
   */
  readonly columns?: Readonly<Record<string, string>>;
}

/** A part of the page. */
export interface Section {
  readonly title: string;
  readonly tables: readonly Table[];
}

/** A question with its stored result. */
export interface Answer {
  readonly question: Question;
  readonly result: Result;
}

/** A file with figures. */
export interface Page {
  /** Its title and first paragraphs, as Markdown. */
  readonly introduction: string;
  readonly sections: readonly Section[];
}

/**
 * Returns the page as Markdown.
 *
 * @throws {TypeError} If a row names a question, a measure or a variant that does not exist.
 */
export function page({ introduction, sections }: Page, answers: readonly Answer[]): string {
  const parts = sections.flatMap(({ title, tables }) => [
    `## ${title}`,
    commandFor(tables),
    ...tables.flatMap((
      one,
    ) => [...one.text === undefined ? [] : [one.text], table(withConditions(one, answers), answers)]),
  ]);
  const shown = sections.flatMap(({ tables }) =>
    tables.flatMap(({ rows }) => rows.map((row) => answerTo(row, answers)))
  );
  return `${[introduction, ...parts, "## Hardware and versions", ...conditions(shown)].join("\n\n")}\n`;
}

/** Names a table's maker of processors and its version of Bun in its head, if the stored figures come from several. */
function withConditions(table: Table, answers: readonly Answer[]): Table {
  const shown = table.rows.map((row) => answerTo(row, answers));
  const names = (table.onWorkerd ? [makersOf] : [makersOf, bunVersionsOf])
    .filter((namesOf) => new Set(answers.flatMap(namesOf)).size > 1)
    .flatMap((namesOf) => [...new Set(shown.flatMap(namesOf))].sort());
  return names.length === 0 ? table : { ...table, head: `${table.head} (${names.join(", ")})` };
}

function makersOf({ result }: Answer): string[] {
  return Object.values(result).map(({ machine }) => /of (\w+)/.exec(machine)?.[1] ?? machine);
}

function bunVersionsOf({ result }: Answer): string[] {
  const version = result.bun?.versions.bun;
  return version === undefined ? [] : [`Bun ${version}`];
}

function commandFor(tables: readonly Table[]): string {
  const names = [...new Set(tables.flatMap(({ rows }) => rows.map(({ question }) => question)))];
  // The engines of a question are named by their group.
  const groups = names.map((name) => {
    const group = name.replace(/_[^_]+$/, "");
    return names.filter((other) => other.startsWith(`${group}_`)).length > 1 ? group : name;
  });
  return `\`\`\`sh\ndeno task bench ${[...new Set(groups)].join(" ")}\n\`\`\``;
}

function table({ head, rows, onWorkerd, columns }: Table, answers: readonly Answer[]): string {
  if (columns !== undefined) return tableOfVariants({ head, rows }, columns, answers);
  const runtimes: readonly Runtime[] = onWorkerd ? ["bun"] : RUNTIMES;
  const titles = onWorkerd ? ["workerd"] : runtimes.map(titleOf);
  const lines = [
    [head, ...titles],
    ["---", ...runtimes.map(() => "---:")],
    ...rows.map((
      row,
    ) => [row.title, ...runtimes.map((runtime) => cell(row, answerTo(row, answers), runtime))]),
  ];
  return markdown(lines);
}

/** Returns the name of a runtime as its makers write it. */
export function titleOf(runtime: Runtime): string {
  return runtime[0]!.toUpperCase() + runtime.slice(1);
}

function tableOfVariants(
  { head, rows }: Table,
  columns: Readonly<Record<string, string>>,
  answers: readonly Answer[],
): string {
  const cellOf = (row: Row, of: string): string => {
    const answer = answerTo({ ...row, of }, answers);
    const isOwn = answer.question.variants.some(({ name, kind }) => name === of && kind === "muon");
    return cell({ ...row, of, by: isOwn ? row.by : undefined }, answer, "bun");
  };
  return markdown([
    [head, ...Object.keys(columns)],
    ["---", ...Object.keys(columns).map(() => "---:")],
    ...rows.map((row) => [row.title, ...Object.values(columns).map((of) => cellOf(row, of))]),
  ]);
}

function markdown(lines: readonly (readonly string[])[]): string {
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

/**
 * Returns the question of a row, with its result.
 *
 * @throws {TypeError} If the row names a question or a variant that does not exist.
 */
export function answerTo(row: Row, answers: readonly Answer[]): Answer {
  const answer = answers.find(({ question }) => question.name === row.question);
  if (answer === undefined) throw new TypeError(`Row "${row.title}": there is no question "${row.question}"`);
  for (const who of [row.of, row.by ?? []].flat()) {
    if (
      !answer.question.variants.some(({ name, kind }) =>
        typeof who === "string" ? name === who : kind === who.kind
      )
    ) {
      throw new TypeError(`Row "${row.title}": ${row.question} has no variant ${JSON.stringify(who)}`);
    }
  }
  return answer;
}

function cell(row: Row, { question, result: all }: Answer, runtime: Runtime): string {
  const result = all[runtime];
  const measure = measureOf(question, row.measure);
  if (result === undefined) return "–";
  const of = { question, result, measure };
  const figure = best(row.of, of);
  if (figure === undefined) return "–";
  const other = row.by && best(row.by, of);
  const verdict = row.showsBound
    ? judge(question, runtime, result).find(({ goal, between }) =>
      goal.measure === row.measure && between[0] === figure.name
    )
    : undefined;
  const text = (verdict?.met ? verdict.bound : number(figure.value, measure.digits)) +
    (result.rounds === 1 ? " †" : "");
  if (!other) return text;
  return `${text} (${number(figure.value / other.value)} ×${row.namesBest ? ` ${other.name}` : ""})`;
}

function conditions(answers: readonly Answer[]): string[] {
  const results = answers.flatMap(({ result }) => Object.values(result));
  const list = (values: readonly string[], between = ", ") => [...new Set(values)].sort().join(between);
  const pairs = results.flatMap(({ versions }) => Object.entries(versions));
  const versions = [...Map.groupBy(pairs, ([name]) => name)]
    .map(([name, ofName]) => `${name} ${list(ofName.map(([, version]) => version), " and ")}`);
  const days = [...new Set(results.map(({ date }) => date.slice(0, 10)))].sort();
  const hasSingleRounds = results.some(({ rounds }) => rounds === 1);
  return [
    `Machine: ${list(results.map(({ machine }) => machine), "; ")}. Servers run on the same machine.`,
    days.length > 1 ? `Measured between ${days[0]} and ${days.at(-1)}.` : `Measured on ${days[0]}.`,
    ...hasSingleRounds ? ["† This benchmark takes minutes, so its figure is from one round."] : [],
    `Versions: ${list(versions)}.`,
  ];
}
