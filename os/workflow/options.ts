/**
 * The options of `@Workflow`, and their checks.
 *
 * @module
 */

import type { MaybeSchema, Parsed } from "../../decorators/types.ts";
import type { ErrorDeclarations } from "../../runtime/model/declared_errors.ts";
import { applies, type HasEdition, type LeavesRows, type RowName } from "../../runtime/model/edition.ts";
import { errorsProblem } from "../../runtime/model/error_options.ts";
import { valueText } from "../../runtime/model/errors.ts";
import { type Interceptor, interceptorsProblem } from "../../runtime/model/interceptor.ts";
import { checkNames, numbersOf } from "../../runtime/model/policy.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { schemaProblem } from "../../runtime/model/schema/schema.ts";
import type { WorkflowOperation } from "../../runtime/model/workflow.ts";
import { isName } from "../store/names.ts";
import type { Signals } from "./flow.ts";

/** What callers can do with a run. Each operation is an endpoint. */
export const OPERATIONS = ["start", "send", "cancel", "resume", "status", "result"] as const;

export type { WorkflowOperation };

/** Limits the runs of each key, over all nodes. Further runs are stored, and begin in the order of their starts. */
export interface WorkflowLimit<I> {
  /** Returns the key of a run, such as a customer. @default {all runs share one limit} */
  readonly by?: (input: I) => string;
  /** The most runs that have begun and not ended. Waiting and blocked runs count. @default {no limit} */
  readonly runs?: number;
  /** Runs that begin in a second. It may be a fraction. @default {no limit} */
  readonly rate?: number;
  /** Runs that may begin at once after a pause. @default {`rate`, and at least 1} */
  readonly burst?: number;
}

/** Options of `@Workflow`. */
export interface WorkflowOptions<
  I extends MaybeSchema = MaybeSchema,
  O extends MaybeSchema = MaybeSchema,
  S extends Signals = Signals,
  E extends ErrorDeclarations | undefined = ErrorDeclarations | undefined,
> {
  /**
   * The name under which the runs are stored, and by which logs, metrics and tools know the workflow. When you rename the
   * method, set it to the old name. The endpoints and the typed client follow the method.
   *
   * @default {the name of the method}
   */
  readonly name?: string;
  /** Schema of the input. What it returns at the start is stored. */
  readonly input?: I;
  /** Schema of the result. */
  readonly output?: O;
  /**
   * The errors with which a run may fail, as for `@Method`. `flow.error` creates them. Give `flow` the type
   * `FullFlow & Throws<typeof errors>`.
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
  /** Raise it with a change that old runs must not follow, and ask `flow.version`. @default {1} */
  readonly version?: number;
  /** The most runs whose steps one node works on at a time. Waiting runs do not count. @default {64} */
  readonly concurrency?: number;
  /** Time after which another node continues the runs of a silent node, in ms: from 1 s to 1 day. @default {10_000} */
  readonly lease?: number;
  /**
   * How long a run is kept after its end, in ms: at least 5 s; `Infinity`: for ever. A child also stays until its parent has read
   * its result. A longer time also applies to the runs that have already ended; a shorter time does not.
   *
   * @default {30 days with the edition, and 7 without}
   */
  readonly retention?: number;
  /**
   * What a fault does, such as a bug in a step, a long outage or a full journal. With `fail`, the step throws or the run
   * fails. With `block`, the run is blocked, and nothing is undone. With the edition, each error that leaves the method is a
   * fault, unless it is declared, or is a `MuonError` of users' code whose status muon does not retry.
   *
   * @default {for a child, what its parent has; else "block" with the edition, and "fail" without}
   */
  readonly onFault?: "block" | "fail";
  /**
   * Whether each run belongs to the account that has started it. Each account then has its own ids, and callers without an
   * account are refused. Set it wherever users can reach the workflow. With the edition, a workflow with `http` or
   * `expose` needs it.
   *
   * @default {false: all callers share the runs}
   */
  readonly perAccount?: boolean;
  /**
   * Whether a start replaces a run that is canceled or has failed. The new run has new keys, and the old run is deleted.
   *
   * @default {false: with the edition, such a start fails. Without the edition, it does nothing}
   */
  readonly reuseId?: boolean;
  /** Limits the runs by a key, over all nodes. @default {no limit} */
  readonly limit?: WorkflowLimit<Parsed<I>>;
}

type Numbers = Readonly<Record<"version" | "concurrency" | "lease" | "retention", number>>;

/** The checked options of a workflow, with their defaults. */
export type WorkflowSettings = Omit<WorkflowOptions, "http" | "limit"> & Numbers & LeavesRows & {
  readonly signals: Signals;
  readonly routes: { readonly [K in WorkflowOperation]?: string };
  /** All operations that are open to callers outside of the mesh. */
  readonly expose: readonly WorkflowOperation[];
  readonly limit: Required<WorkflowLimit<unknown>> | undefined;
};

const DEFAULTS: Numbers = { version: 1, concurrency: 64, lease: 10_000, retention: 7 * 86_400_000 };
/** How long brokers keep a dead letter, which may start its run again, in ms. */
const DEAD_LETTER_LIFE = 30 * 86_400_000;
const OTHER_NAMES = [
  "input",
  "output",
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
 * Checks the options of a workflow, and adds the defaults.
 *
 * @throws {TypeError | RangeError} If an option is unknown or invalid.
 */
export function settingsOf(options: WorkflowOptions): WorkflowSettings {
  checkNames(options, { names: [...OTHER_NAMES, ...Object.keys(DEFAULTS)], of: "@Workflow" });
  const problem = schemaProblem(options, "input") ?? schemaProblem(options, "output") ??
    errorsProblem(options) ??
    interceptorsProblem(options) ?? signalsProblem(options) ?? exposeProblem(options.expose) ??
    onFaultProblem(options.onFault) ?? switchProblem(options, "perAccount") ??
    switchProblem(options, "reuseId");
  if (problem !== undefined) throw new TypeError(problem);
  if (options.interceptors?.some((interceptor) => "installShortcut" in interceptor)) {
    throw new TypeError(
      "a workflow takes neither once nor cached: the id of a run already makes it start once",
    );
  }
  const { version, concurrency, lease, retention, http = {}, signals = {}, expose = [] } = options;
  const routes = typeof http === "string" ? { start: http } : http;
  checkNames(routes, { names: OPERATIONS, of: "http" });
  return {
    ...options,
    ...numbersOf<Numbers>({ version, concurrency, lease, retention }, {
      defaults: DEFAULTS,
      rules: {
        version: { from: 1, whole: true },
        concurrency: { from: 1, whole: true },
        lease: { from: 1_000, to: 86_400_000 },
        retention: { from: 5_000, endless: true },
      },
      of: "@Workflow",
    }),
    signals,
    routes,
    expose: OPERATIONS.filter((name) =>
      name === "start" || expose.includes(name) || routes[name] !== undefined
    ),
    limit: options.limit === undefined ? undefined : limitOf(options.limit),
    editionRows: editionRowsOf(options),
  };
}

/** Returns the settings of a workflow in a service. */
export function settingsIn(service: HasEdition, settings: WorkflowSettings): WorkflowSettings {
  const isLong = applies("longRetention", service) && settings.editionRows?.includes("longRetention");
  return isLong ? { ...settings, retention: DEAD_LETTER_LIFE } : settings;
}

/** Whether the runs of a workflow remember what has caused their start. */
export function remembersCauses(service: HasEdition, { reuseId }: WorkflowSettings): boolean {
  return reuseId === true || applies("repeatedStart", service);
}

function editionRowsOf(
  { onFault, retention, reuseId, perAccount, http, expose }: WorkflowOptions,
): RowName[] {
  const isOpen = {
    blockOnFault: onFault === undefined,
    deliberateErrors: onFault !== "fail",
    keysFromCause: true,
    longRetention: retention === undefined,
    repeatedStart: reuseId !== true,
    runsOfAccounts: perAccount === undefined && (http ?? expose) !== undefined,
  } satisfies Partial<Record<RowName, boolean>>;
  return Object.entries(isOpen).flatMap(([row, open]) => open ? row as RowName : []);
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
  if (Array.isArray(expose) && expose.every((name) => OPERATIONS.includes(name))) return undefined;
  return `expose must be a list of ${OPERATIONS.join(", ")}: current value is ${JSON.stringify(expose)}`;
}

function onFaultProblem(onFault: unknown = "fail"): string | undefined {
  if (onFault === "block" || onFault === "fail") return undefined;
  return `onFault must be "block" or "fail": current value is ${valueText(onFault)}`;
}

function switchProblem(options: WorkflowOptions, name: "perAccount" | "reuseId"): string | undefined {
  const value: unknown = options[name];
  if (value === undefined || typeof value === "boolean") return undefined;
  return `${name} must be true or false: current value is ${valueText(value)}`;
}

function limitOf(limit: WorkflowLimit<unknown>): Required<WorkflowLimit<unknown>> {
  checkNames(limit, { names: ["by", "runs", "rate", "burst"], of: "limit" });
  const { by = (): string => "", ...numbers } = limit;
  if (typeof by !== "function") {
    throw new TypeError(`limit.by must be a function: current value is ${valueText(by)}`);
  }
  if (limit.runs === undefined && limit.rate === undefined) {
    throw new TypeError("limit needs runs, rate, or both");
  }
  return {
    by,
    ...numbersOf<Record<"runs" | "rate" | "burst", number>>(numbers, {
      defaults: { runs: Infinity, rate: Infinity, burst: Math.max(1, limit.rate ?? 1) },
      rules: {
        runs: { from: 1, whole: true, endless: true },
        rate: { from: 0, above: true, endless: true },
        burst: { from: 1 },
      },
      of: "limit",
    }),
  };
}
