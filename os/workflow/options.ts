/**
 * The options of `@Workflow`, and their validation.
 *
 * @module
 */

import type { MaybeSchema, Parsed } from "../../decorators/types.ts";
import type { ErrorDeclarations } from "../../runtime/base/model/declared_errors.ts";
import { errorsProblem } from "../../runtime/base/model/error_options.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { type Interceptor, interceptorsProblem } from "../../runtime/base/model/interceptor.ts";
import { checkNames, numbersOf } from "../../runtime/base/model/policy.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { schemaProblem } from "../../runtime/base/schema/schema.ts";
import type { WorkflowOperation } from "../../decorators/workflow_contract.ts";
import { isName } from "../store/names.ts";
import type { Signals } from "./flow.ts";
import { perSecond } from "../limits/written_rate.ts";

/** What callers can do with a run. Each operation is an endpoint. */
export const WORKFLOW_OPERATIONS = [
  "start",
  "send",
  "ask",
  "cancel",
  "resume",
  "status",
  "result",
  "watch",
] as const;

export type { WorkflowOperation };

/**
 * Limits the runs of each key, across all nodes. Runs beyond the limit are stored, and begin in the order in which they
 * were started. A number may be a function of the input, as for a customer's plan. The latest start of a key then sets
 * the numbers of that key.
 */
export interface WorkflowLimit<I> {
  /** Returns the key of a run, such as a customer. @default {all runs share one limit} */
  readonly by?: (input: I) => string;
  /** The maximum number of runs that have begun and not ended. Waiting and blocked runs count. @default {no limit} */
  readonly runs?: number | ((input: I) => number);
  /** How many runs may begin per second, which may be a fraction, or a text such as `"300/m"`. @default {no limit} */
  readonly rate?: number | string | ((input: I) => number | string);
  /** How many runs may begin at once after an idle period. @default {the number in `rate`, and at least 1} */
  readonly burst?: number | ((input: I) => number);
}

/** The numbers of a {@link WorkflowLimit} for one key, with all defaults, and the rate for each second. */
export type LimitNumbers = Readonly<Record<"runs" | "rate" | "burst", number>>;

/** A validated {@link WorkflowLimit}. */
interface CheckedLimit extends Required<Pick<WorkflowLimit<unknown>, "by">> {
  /** The numbers of all keys. Where the limit has a function, they are 1, which serves until a key's next start. */
  readonly numbers: LimitNumbers;
  /** Returns the numbers for an input. @default {the limit has no function} */
  readonly numbersFor: ((input: unknown) => LimitNumbers) | undefined;
}

/** Options of `@Workflow`. */
export interface WorkflowOptions<
  I extends MaybeSchema = MaybeSchema,
  O extends MaybeSchema = MaybeSchema,
  S extends Signals = Signals,
  E extends ErrorDeclarations | undefined = ErrorDeclarations | undefined,
  V extends MaybeSchema = MaybeSchema,
> {
  /**
   * The name under which the runs are stored, and by which logs, metrics and tools know the workflow. When you rename
   * the method, set this option to the old name. The endpoints and the typed client always use the method's name.
   *
   * @default {the name of the method}
   */
  readonly name?: string;
  /** Schema of the input. The value that the schema returns when a run starts is stored. */
  readonly input?: I;
  /** Schema of the result. */
  readonly output?: O;
  /**
   * Schema of what the method shows with `flow.show`. Callers get only the fields that it declares. Give `flow` the type
   * `Flow<typeof signals, typeof view>`.
   */
  readonly view?: V;
  /**
   * The errors with which a run may fail, as for `@Method`. `flow.error` creates them. Give `flow` the type
   * `Flow & Throws<typeof errors>`.
   */
  readonly errors?: E;
  /** The signals that callers may send to a run. */
  readonly signals?: S;
  /** Interceptors for the calls of all operations. They do not run for steps. `once` and `cached` are not allowed. */
  readonly interceptors?: readonly Interceptor[];
  /** Description for people and tools. */
  readonly description?: string;
  /** The route that starts a run, such as `POST /orders/:id`, or a route for each operation that should have one. */
  readonly http?: string | { readonly [K in WorkflowOperation]?: string };
  /** The operations that a gateway may expose, besides `start` and those with a route. @default {none} */
  readonly expose?: readonly WorkflowOperation[];
  /**
   * The version of the workflow's code. Raise it when you make a change that old runs must not follow, and check
   * `flow.version` in the method. @default {1}
   */
  readonly version?: number;
  /** The maximum number of runs whose steps one node executes at a time. Waiting runs do not count. @default {64} */
  readonly concurrency?: number;
  /**
   * How long a node may be unresponsive before another node takes over its runs, in ms: from 1 s to 1 day.
   * @default {10_000}
   */
  readonly lease?: number;
  /**
   * How long a run stays in the store after its end, in ms: at least 5 s, or `Infinity` for ever. A child also stays
   * until its parent has read its result. Raising the time also affects runs that have already ended; lowering it does
   * not.
   *
   * @default {30 days}
   */
  readonly retention?: number;
  /**
   * What happens after a fault, such as a bug in a step, a long outage or a full journal. With `fail`, the step throws
   * or the run fails. With `block`, the run is blocked, and nothing is undone. Each error that the method throws is then a
   * fault, unless it is declared, or is a `MuonError` from your code with a status that muon does not retry.
   *
   * @default {for a child, its parent's setting; otherwise "block"}
   */
  readonly onFault?: "block" | "fail";
  /**
   * Whether each run belongs to the account that started it. Each account then has its own ids, and callers without an
   * account are refused. With `false`, all callers share the runs. Users can reach only a workflow that states one of
   * the two, so a workflow with `http` or `expose` must do so.
   *
   * @default {only your own services reach the workflow, and they share its runs}
   */
  readonly perAccount?: boolean;
  /**
   * Whether a start replaces a run with the same id that is canceled or has failed. The new run has new step keys, and
   * the old run is deleted.
   *
   * @default {false: such a start fails}
   */
  readonly reuseId?: boolean;
  /** Limits the runs of each key, across all nodes. @default {no limit} */
  readonly limit?: WorkflowLimit<Parsed<I>>;
}

type NumericOptions = Readonly<Record<"version" | "concurrency" | "lease" | "retention", number>>;

/** The validated options of a workflow, with their defaults. */
export type WorkflowSettings = Omit<WorkflowOptions, "http" | "limit"> & NumericOptions & {
  readonly signals: Signals;
  readonly routes: { readonly [K in WorkflowOperation]?: string };
  /** All operations that may be opened to callers outside of the mesh. Without `perAccount`, there are none. */
  readonly expose: readonly WorkflowOperation[];
  readonly limit: CheckedLimit | undefined;
};

const NUMERIC_DEFAULTS: NumericOptions = {
  version: 1,
  concurrency: 64,
  lease: 10_000,
  // As long as brokers retain a dead letter, which may start its run again.
  retention: 30 * 86_400_000,
};
const NON_NUMERIC_OPTION_NAMES = [
  "input",
  "output",
  "view",
  "errors",
  "signals",
  "interceptors",
  "description",
  "http",
  "expose",
  "limit",
  "onFault",
  "perAccount",
  "reuseId",
  "name",
];

/**
 * Validates the options of a workflow, and adds the defaults.
 *
 * @throws {TypeError | RangeError} If an option is unknown or invalid.
 */
export function workflowSettingsOf(options: WorkflowOptions): WorkflowSettings {
  checkNames(options, {
    names: [...NON_NUMERIC_OPTION_NAMES, ...Object.keys(NUMERIC_DEFAULTS)],
    of: "@Workflow",
  });
  const problem = schemaProblem(options, "input") ?? schemaProblem(options, "output") ??
    schemaProblem(options, "view") ??
    errorsProblem(options) ??
    interceptorsProblem(options) ?? signalsProblem(options) ?? exposeProblem(options.expose) ??
    onFaultProblem(options.onFault) ?? booleanOptionProblem(options, "perAccount") ??
    booleanOptionProblem(options, "reuseId");
  if (problem !== undefined) throw new TypeError(problem);
  if (options.interceptors?.some((interceptor) => "installShortcut" in interceptor)) {
    throw new TypeError(
      "a workflow takes neither once nor cached: the id of a run already makes it start once",
    );
  }
  const { version, concurrency, lease, retention, perAccount, http = {}, signals = {}, expose = [] } =
    options;
  const routes = typeof http === "string" ? { start: http } : http;
  checkNames(routes, { names: WORKFLOW_OPERATIONS, of: "http" });
  return {
    ...options,
    ...numbersOf<NumericOptions>({ version, concurrency, lease, retention }, {
      defaults: NUMERIC_DEFAULTS,
      rules: {
        version: { from: 1, whole: true },
        concurrency: { from: 1, whole: true },
        lease: { from: 1_000, to: 86_400_000 },
        retention: { from: 5_000, endless: true },
      },
      of: "@Workflow",
    }),
    // Copy `perAccount` by name, because the spread misses an inherited property, which the checks have accepted.
    ...perAccount !== undefined && { perAccount },
    signals,
    routes,
    expose: perAccount === undefined
      ? []
      : WORKFLOW_OPERATIONS.filter((name) =>
        name === "start" || expose.includes(name) || routes[name] !== undefined
      ),
    limit: options.limit === undefined ? undefined : limitOf(options.limit),
  };
}

/** Returns what is missing if users can reach a workflow that does not say whose runs they get. */
export function runOwnersProblem({ perAccount, http, expose }: WorkflowOptions): string | undefined {
  if (perAccount !== undefined || (http ?? expose) === undefined) return undefined;
  return "users can reach the workflow, so it must say whose runs they may read and cancel. Write perAccount: true, " +
    "or perAccount: false if all callers share the runs. With true, each caller needs an account. An existing run " +
    "belongs to the account that has started it, and only operators reach a run without an account";
}

function signalsProblem(options: WorkflowOptions): string | undefined {
  if (!("signals" in options)) return undefined;
  const { signals } = options;
  if (!isObject(signals)) {
    return `signals must be an object of schemas: current value is ${valueText(signals)}`;
  }
  for (const name of Object.keys(signals)) {
    if (!isName(name)) {
      return `the name of the signal ${valueText(name)} must be 1 to 128 letters, digits, ".", "-" or "_"`;
    }
    const problem = schemaProblem(signals, name);
    if (problem !== undefined) return `the signal ${problem}`;
  }
  return undefined;
}

function exposeProblem(expose: unknown = []): string | undefined {
  if (Array.isArray(expose) && expose.every((name) => WORKFLOW_OPERATIONS.includes(name))) return undefined;
  return `expose must be a list of ${WORKFLOW_OPERATIONS.join(", ")}: current value is ${
    JSON.stringify(expose)
  }`;
}

function onFaultProblem(onFault: unknown = "fail"): string | undefined {
  if (onFault === "block" || onFault === "fail") return undefined;
  return `onFault must be "block" or "fail": current value is ${valueText(onFault)}`;
}

function booleanOptionProblem(options: WorkflowOptions, name: "perAccount" | "reuseId"): string | undefined {
  const value: unknown = options[name];
  if (value === undefined || typeof value === "boolean") return undefined;
  return `${name} must be true or false: current value is ${valueText(value)}`;
}

function limitOf(limit: WorkflowLimit<unknown>): CheckedLimit {
  checkNames(limit, { names: ["by", "runs", "rate", "burst"], of: "limit" });
  const { by = (): string => "", runs, rate, burst } = limit;
  if (typeof by !== "function") {
    throw new TypeError(`limit.by must be a function: current value is ${valueText(by)}`);
  }
  if (runs === undefined && rate === undefined) throw new TypeError("limit needs runs, rate, or both");
  const numbersFor = (input: unknown): LimitNumbers =>
    limitNumbersOf(limit, (numberOf, name) => {
      const value = numberOf(input);
      // Refuse `undefined`, which would mean no limit, because it usually comes from a plan that a table lacks.
      if (typeof value === "number" || (name === "rate" && typeof value === "string")) return value;
      throw new TypeError(`limit.${name} must return a number: it returned ${valueText(value)}`);
    });
  const hasFunction = [runs, rate, burst].some((option) => typeof option === "function");
  return { by, numbers: limitNumbersOf(limit, () => 1), numbersFor: hasFunction ? numbersFor : undefined };
}

/** @param resolve Returns the value of an option that is a function. */
function limitNumbersOf(
  limit: WorkflowLimit<unknown>,
  resolve: (numberOf: (input: unknown) => unknown, name: keyof LimitNumbers) => number | string,
): LimitNumbers {
  const valueOf = (name: keyof LimitNumbers): number | undefined => {
    const option = limit[name];
    // Only `rate` may be a text, and `numbersOf` refuses a text in the others.
    return (typeof option === "function" ? resolve(option, name) : option) as number | undefined;
  };
  const { rate, burst } = perSecond({ rate: valueOf("rate"), burst: valueOf("burst") });
  return numbersOf<LimitNumbers>({ runs: valueOf("runs"), rate, burst }, {
    defaults: { runs: Infinity, rate: Infinity, burst: Math.max(1, rate ?? 1) },
    rules: {
      runs: { from: 1, whole: true, endless: true },
      rate: { from: 0, above: true, endless: true },
      burst: { from: 1 },
    },
    of: "limit",
  });
}
