/**
 * The stored figures of the rows, in `bench/results/network.json`.
 *
 * @module
 */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Variant } from "../../tests/faults/network/deployment.ts";
import type { Figures } from "../../tests/faults/network/figures.ts";
import type { Row } from "../../tests/faults/network/rows.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { commit, machine } from "../results.ts";
import { resultsJson } from "../results_json.ts";

/** One run of a row. */
export interface Measurement extends Pick<Variant, "servers" | "caller"> {
  /** In ISO 8601. */
  readonly date: string;
  readonly commit: string;
  readonly machine: string;
  /** The versions of the runtimes, and of grpc-js if it took part. */
  readonly versions: readonly string[];
  readonly figures: Figures;
}

/** The measurements by row, and then by {@link columnOf}. */
export type Results = Record<string, Record<string, Measurement>>;

const PATH = join(ROOT, "bench", "results", "network.json");

/** Returns the title of a variant's column. */
export function columnOf({ library, tls }: Pick<Variant, "library" | "tls">): string {
  return tls ? `${library}, TLS` : library;
}

/** Returns all that is stored. */
export function readResults(): Results {
  return existsSync(PATH) ? JSON.parse(readFileSync(PATH, "utf8")) as Results : {};
}

/** Stores the figures of one run. Those of other rows and variants stay. */
export function keepFigures(row: Row, variant: Variant, { errors: _, ...figures }: Figures): void {
  const { library, servers, caller } = variant;
  const { devDependencies, devPrograms } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  const versions = [
    ...[...new Set([...servers, caller])].map((runtime) => `${runtime} ${devPrograms[runtime]}`),
    ...library === "grpc-js" ? [`grpc-js ${devDependencies["@grpc/grpc-js"]}`] : [],
  ];
  const date = new Date().toISOString();
  const measurement = { date, commit: commit(), machine: machine(), versions, servers, caller, figures };
  const results = readResults();
  results[row.name] = sorted({ ...results[row.name], [columnOf(variant)]: measurement });
  writeFileSync(PATH, resultsJson(sorted(results), 2));
}

/** Rows end in any order, which must not show in the file. */
function sorted<Value>(record: Record<string, Value>): Record<string, Value> {
  return Object.fromEntries(Object.keys(record).sort().map((key) => [key, record[key]!]));
}
