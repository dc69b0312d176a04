/**
 * The methods that muon and its peers serve. Every library runs the same handler, and checks input and output with the
 * same schemas.
 *
 * @module
 */
import * as z from "zod";
import { type Document, SETS } from "../documents/sets.ts";
import * as data from "./data.ts";

/** A method, and how it is called. */
export interface Workload {
  /** The schemas of the method. @default {none: nothing is checked} */
  readonly schemas?: { readonly input: z.ZodType; readonly output: z.ZodType };
  /** The handler. */
  handle(input: unknown): unknown;
  /** Returns the input of the call with this number. */
  input(call: number): unknown;
  /** Returns a small part of an output, which the client compares in every call. */
  sample(output: unknown): unknown;
  /** How many users call, each with a token. @default {none: the method has no guard} */
  readonly users?: number;
  /** Whether OpenTelemetry samples every call. @default {false} */
  readonly isTraced?: boolean;
}

const Name = z.object({ name: z.string() });
const NAMES = Array.from({ length: 1024 }, (_, index) => ({ name: `user${index}` }));

const unchecked: Workload = {
  handle: ({ name }: { name: string }) => ({ greeting: `Hello ${name}` }),
  input: (call) => NAMES[call % NAMES.length],
  sample: ({ greeting }: { greeting: string }) => greeting,
};
const hello: Workload = {
  ...unchecked,
  schemas: { input: Name, output: z.object({ greeting: z.string() }) },
};

function order(): Workload {
  const value = data.order();
  return {
    schemas: { input: data.Order, output: data.Order },
    handle: (input) => Promise.resolve(input),
    input: () => value,
    sample: ({ items }: { items: { title: string }[] }) => items.at(-1)!.title,
  };
}

/** Returns a method that responds with a value, as if it had read the value from a database. */
function reading(value: unknown, output: z.ZodType, sample: Workload["sample"]): Workload {
  return {
    schemas: { input: Name, output },
    handle: () => Promise.resolve(value),
    input: hello.input,
    sample,
  };
}

const lastId = ({ rows }: { rows: { id: string }[] }): string => rows.at(-1)!.id;

function page(rows: number, options: data.PageOptions): Workload {
  return reading(data.page(rows, options), data.pageSchema(options), lastId);
}

const AnyDocument = z.record(z.string(), z.unknown());
const keysOf = (document: Document): number => Object.keys(document).length;

/** Returns a method that gets the documents in turn. */
function receiving(documents: readonly Document[]): Workload {
  return {
    schemas: { input: AnyDocument, output: z.object({ keys: z.int() }) },
    handle: (document: Document) => Promise.resolve({ keys: keysOf(document) }),
    input: (call) => documents[call % NAMES.length % documents.length],
    sample: ({ keys }: { keys: number }) => keys,
  };
}

/** Returns a method that responds with the documents in turn. */
function returning(documents: readonly Document[]): Workload {
  return {
    schemas: { input: z.object({ index: z.int() }), output: AnyDocument },
    handle: ({ index }: { index: number }) => Promise.resolve(documents[index]),
    input: (call) => ({ index: call % NAMES.length % documents.length }),
    sample: keysOf,
  };
}

const WORKLOADS = {
  unchecked: () => unchecked,
  inputChecked: () => ({ ...unchecked, schemas: { input: Name, output: z.unknown() } }),
  hello: () => hello,
  order,
  page: () => page(50, { hasDates: true }),
  text: () => page(50, { hasDates: false }),
  rows: () => page(5_000, { hasDates: true }),
  token: () => ({ ...hello, users: 200 }),
  users: () => ({ ...hello, users: 20_000 }),
  traced: () => ({ ...order(), isTraced: true }),
  unicode: () => reading(data.nonAsciiRows(), data.Records, lastId),
  keys: () => reading(data.unevenRows(), data.Records, lastId),
  tree: () =>
    reading(data.tree(), data.Tree, ({ children }: { children: { id: number }[] }) => children.at(-1)!.id),
  series: () =>
    reading(data.series(), data.Series, ({ points }: { points: { v: number }[] }) => points.at(-1)!.v),
  webhooks: () => receiving(SETS.webhooks()),
  countries: () => returning(SETS.countries()),
  versions: () => receiving(SETS.versions()),
  emoji: () => returning(SETS.emoji()),
  browsers: () => receiving(SETS.browsers()),
  licences: () => returning(SETS.licences()),
  map: () => returning(SETS.map()),
  bytes: () =>
    reading(data.bytes(), z.instanceof(Uint8Array), (bytes: Uint8Array) => bytes.length + bytes.at(-1)!),
} satisfies Record<string, () => Workload>;

/** The name of a workload. */
export type WorkloadName = keyof typeof WORKLOADS;

/**
 * Creates a workload.
 *
 * @throws {RangeError} If none has this name.
 */
export function workloadOf(name: string): Workload {
  if (!Object.hasOwn(WORKLOADS, name)) {
    throw new RangeError(`No workload is called "${name}". There are: ${Object.keys(WORKLOADS).join(", ")}`);
  }
  return WORKLOADS[name as WorkloadName]();
}
