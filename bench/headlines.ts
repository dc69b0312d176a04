/**
 * Writes the table of the section "Speed" in the README and in the manual, from the stored results.
 *
 * @module
 */
import { withMethods } from "./app_start/question.ts";
import { SHOPS } from "./application/question.ts";
import { SERVERS } from "./rest/question.ts";
import { type Runtime, RUNTIMES } from "../tools/runtimes.ts";
import { type Answer, answerTo, type Row, titleOf } from "./page.ts";
import { APPLICATION_ROWS, DATA_ROWS } from "./page_sections.ts";
import type { Who } from "./question.ts";
import { best, measureOf } from "./report.ts";

/** A row of the table. All its figures are from one run of one question. */
export interface Headline {
  readonly title: string;
  readonly question: string;
  /** The key of one of the question's measures. */
  readonly measure: string;
  readonly runtime: Runtime;
  /** muon's variant. */
  readonly of: string;
  /** The variants that do the same work in the same form, by their names in the table. */
  readonly beside: Readonly<Record<string, string>>;
}

const PEERS = { NestJS: "NestJS", Moleculer: "Moleculer", Hono: "Hono" } as const;

function cpu(question: string, title: string): Headline {
  return { title, question, measure: "cpu", runtime: "bun", of: "muon", beside: PEERS };
}

function server(of: string, title: string): Headline {
  return { ...cpu("rest_middleware_get", title), of, measure: "server", beside: { Hono: "Hono" } };
}

/**
 * Returns the rows of the table. The first two are muon's best and worst call beside the peers, on any runtime. The next two
 * are its best and worst request to a whole application.
 */
export function headlinesOf(answers: readonly Answer[]): Headline[] {
  const calls = extremesOf(DATA_ROWS, answers).map(({ which, row, runtime }): Headline => (
    { ...cpu(row.question, `muon's ${which} call: ${row.title}, on ${titleOf(runtime)}`), runtime }
  ));
  const requests = extremesOf(APPLICATION_ROWS, answers).map(({ which, row, runtime }): Headline => ({
    title: `a shop's ${which} request: ${row.title}, with \`server: "native"\`, on ${titleOf(runtime)}`,
    question: row.question,
    measure: row.measure,
    runtime,
    of: SHOPS.muon,
    beside: { [SHOPS.peer]: SHOPS.peer },
  }));
  return [...calls, ...requests, ...USUAL];
}

/** Returns the rows of each file that has the table. The README has the best and worst results, and two usual ones. */
export function headlinesByFile(answers: readonly Answer[]): Readonly<Record<string, readonly Headline[]>> {
  const headlines = headlinesOf(answers);
  return {
    "README.md": headlines.filter((row) => !USUAL.includes(row) || row === SITE || row === START),
    "docs/project/performance.md": headlines,
  };
}

/** The row and the runtime with the lowest or the highest ratio. */
interface Extreme {
  readonly which: "best" | "worst";
  readonly row: Row;
  readonly runtime: Runtime;
}

function extremesOf(rows: readonly Row[], answers: readonly Answer[]): Extreme[] {
  const ranked = rows.flatMap((row) =>
    RUNTIMES.map((runtime) => ({ row, runtime, ratio: ratioOf(row, answerTo(row, answers), runtime) }))
  ).filter(({ ratio }) => !Number.isNaN(ratio)).sort((a, b) => a.ratio - b.ratio);
  return ranked.length === 0 ? [] : [{ which: "best", ...ranked[0]! }, { which: "worst", ...ranked.at(-1)! }];
}

function ratioOf(row: Row, { question, result: all }: Answer, runtime: Runtime): number {
  const result = all[runtime];
  const figureOf = (who: Who): number =>
    (result && best(who, { question, result, measure: measureOf(question, row.measure) })?.value) ?? NaN;
  return figureOf(row.of) / figureOf(row.by!);
}

const SITE = server(SERVERS.port, "a browser's `GET` of a REST route with middleware");
const START = cpu("cold_start", "from the start to the first response");

const USUAL: readonly Headline[] = [
  cpu("workload_order", "a call with an order, 1 kB each way"),
  cpu("workload_page", "a call that returns a page of 50 rows, 19 kB"),
  cpu("workload_gateway", "that page through an HTTP gateway"),
  SITE,
  server(SERVERS.native, 'the same with `server: "native"`'),
  START,
  {
    ...cpu("cold_start", "the same, as a binary with bytecode"),
    of: "muon, a binary",
    beside: { Hono: "Hono, a binary" },
  },
  {
    ...cpu("app_start", 'the start of an application with `server: "native"`, a table and 200 methods'),
    of: withMethods("muon", 200),
    beside: { Hono: withMethods("Hono", 200) },
  },
  {
    title: "events stored in Redis and handled, on Node",
    question: "publish_redis",
    measure: "rate",
    runtime: "node",
    of: "muon, redis broker",
    beside: { "BullMQ": "BullMQ", "`ioredis` alone": "ioredis alone" },
  },
];

/** The heading of the section, and the table that follows it. */
const TABLE = /(?<=^## Speed\n\n)(?:\|.*\n)+/m;

/**
 * Returns the README with the table made anew.
 *
 * @throws {TypeError} If the README has no such table, or a row names a figure that is not stored.
 */
export function withHeadlines(
  readme: string,
  headlines: readonly Headline[],
  answers: readonly Answer[],
): string {
  if (!TABLE.test(readme)) throw new TypeError('The README has no table below the heading "Speed"');
  const rows = headlines.map((headline) => {
    const others = Object.entries(headline.beside).map(([name, of]) =>
      `${name} ${figure({ ...headline, of }, answers)}`
    );
    return [headline.title, figure(headline, answers), others.join(", ")];
  });
  const lines = [["what", "muon", "compared"], ["---", "---", "---"], ...rows];
  return readme.replace(TABLE, () => lines.map((cells) => `| ${cells.join(" | ")} |\n`).join(""));
}

/** Returns a figure with its unit, rounded to two digits, because a third would differ from run to run. */
function figure(headline: Headline, answers: readonly Answer[]): string {
  const { question, result: all } = answerTo(headline, answers);
  const measure = measureOf(question, headline.measure);
  const result = all[headline.runtime];
  const found = result && best(headline.of, { question, result, measure });
  if (found === undefined) {
    throw new TypeError(
      `The README needs a result of "${headline.of}": run deno task bench ${question.name} --runtime ${headline.runtime} --write`,
    );
  }
  const value = found.value.toLocaleString("en-GB", {
    minimumSignificantDigits: 2,
    maximumSignificantDigits: 2,
  });
  return measure.unit.startsWith("/") ? value + measure.unit : `${value} ${measure.unit}`;
}
