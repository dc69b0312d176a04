/**
 * Calls over a bad network, with muon and with grpc-js: `deno task bench:network`. See bench/README.md.
 *
 *   deno task bench:network [row…] [--only muon|grpc-js] [--tls | --no-tls] [--servers bun,node] [--caller deno]
 *                           [--jobs N] [--log] [--write | --report]
 *
 * @module
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { LIBRARIES, type Variant } from "../../tests/faults/network/deployment.ts";
import { misses } from "../../tests/faults/network/figures.ts";
import { withoutLan } from "../../tests/faults/network/lan.ts";
import { type Row, ROWS } from "../../tests/faults/network/rows.ts";
import { Runner, titleOf, variantOf } from "../../tests/faults/network/runner.ts";
import { RUNTIMES } from "../../tools/runtimes.ts";
import { keepFigures } from "./results.ts";
import { cellOf, PAGE, writePage } from "./table.ts";

const { values: flags, positionals: names } = parseArgs({
  allowPositionals: true,
  allowNegative: true,
  options: {
    only: { type: "string" },
    tls: { type: "boolean" },
    servers: { type: "string" },
    caller: { type: "string" },
    jobs: { type: "string", default: "4" },
    log: { type: "boolean", default: false },
    write: { type: "boolean", default: false },
    report: { type: "boolean", default: false },
  },
});

try {
  if (!flags.report) await measureAll();
  if (flags.write || flags.report) {
    writePage();
    console.log(`Wrote the table of ${PAGE}`);
  }
} catch (error) {
  console.error(error instanceof RangeError ? error.message : error);
  process.exitCode = 1;
}

async function measureAll(): Promise<void> {
  const missing = withoutLan();
  if (missing) throw new RangeError(`This benchmark cannot run here: ${missing}`);
  if (flags.write && (flags.servers ?? flags.caller) !== undefined) {
    throw new RangeError("--write keeps only the usual runtimes: leave out --servers and --caller");
  }
  const jobs = Number(flags.jobs);
  if (!Number.isInteger(jobs) || jobs < 1) {
    throw new RangeError(`--jobs=${flags.jobs}: a whole number above 0`);
  }
  for (const name of names) oneOf(name, ROWS.map((row) => row.name));
  const runs = ROWS.filter(({ name }) => names.length === 0 || names.includes(name))
    .flatMap((row) => variantsOf(row).map((variant) => ({ row, variant })));
  const runner = new Runner(jobs);
  const { faults = [], speeds = [] } = Object.groupBy(
    runs,
    ({ row }) => row.leastSpeed === undefined ? "faults" : "speeds",
  );
  await Promise.all(faults.map(({ row, variant }) => measure(runner, row, variant)));
  for (const { row, variant } of speeds) await measure(runner, row, variant);
}

function variantsOf(row: Row): Variant[] {
  const libraries = flags.only === undefined ? LIBRARIES : [oneOf(flags.only, LIBRARIES)];
  const runtimes = {
    ...flags.servers && { servers: flags.servers.split(",").map((name) => oneOf(name, RUNTIMES)) },
    ...flags.caller && { caller: oneOf(flags.caller, RUNTIMES) },
  };
  return libraries
    // grpc-js has no registry that it could lose.
    .filter((library) => library === "muon" || row.registry !== "etcd")
    .flatMap((library) =>
      (flags.tls === undefined ? [false, true] : [flags.tls])
        .map((tls) => ({ ...variantOf(row, { library, tls }), ...runtimes }))
    );
}

/** Runs a row, and prints its figures. A missed goal or an error does not stop the other rows. */
async function measure(runner: Runner, row: Row, variant: Variant): Promise<void> {
  try {
    const { figures, log } = await runner.run(row, variant);
    const isSlow = (figures.speed ?? 0) < (row.leastSpeed ?? 0);
    const missed = variant.library !== "muon" ? [] : [
      ...misses(figures, row.goal),
      ...isSlow ? [`speed is ${figures.speed}, and must be at least ${row.leastSpeed}`] : [],
    ];
    console.log(`${titleOf(row, variant)}: ${cellOf(figures)}`);
    for (const error of figures.errors?.slice(0, 4) ?? []) console.log(`  ${error}`);
    for (const miss of missed) console.log(`  MISSED: ${miss}`);
    if (flags.log) console.log(log);
    if (missed.length > 0) process.exitCode = 1;
    if (flags.write) keepFigures(row, variant, figures);
  } catch (error) {
    console.error(`${titleOf(row, variant)} failed: ${(error as Error).message}`);
    process.exitCode = 1;
  }
}

function oneOf<Name extends string>(text: string, names: readonly Name[]): Name {
  const name = names.find((one) => one === text);
  if (name === undefined) throw new RangeError(`"${text}" is none of ${names.join(", ")}`);
  return name;
}
