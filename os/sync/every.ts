/**
 * `@Every`: runs a method on a schedule, on one node of the service.
 *
 * @module
 */

import { isStandard, noteMember } from "../../decorators/bag.ts";
import type { InstanceSide, PublicMember } from "../../decorators/types.ts";
import type { Context, Resource } from "../../runtime/model/context.ts";
import { timeoutProblem } from "../../runtime/model/definition.ts";
import { valueText } from "../../runtime/model/errors.ts";
import { type EveryOptions, Schedule, type Tick } from "./schedule.ts";

/** The times of a job, as `@Every` got them. */
export interface JobTimes {
  /** A cron expression, or an interval in ms. */
  readonly when: string | number;
  /** The time zone of a cron expression. @default {"UTC"} */
  readonly timezone?: string | undefined;
}

/** The scheduler of an `@Every`. */
export interface EveryScheduler extends Resource<Schedule> {
  /** For a platform that must know the times before the service starts. */
  readonly times: JobTimes;
}

/** A decorator for scheduled methods, standard and legacy. */
export interface EveryDecorator {
  /** As a standard decorator. */
  <This, V extends (tick: Tick, ctx: Context) => unknown>(
    value: V,
    context: ClassMethodDecoratorContext<This, V> & PublicMember,
  ): void;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends (tick: Tick, ctx: Context) => unknown>(
    target: InstanceSide,
    key: string,
    descriptor: TypedPropertyDescriptor<V>,
  ): void;
}

/**
 * Runs a method on a schedule, at most once for each time among all nodes that share a store. An invalid schedule fails
 * the start of the service.
 *
 * @param when A cron expression, which needs the package `croner`. Or an interval of at least 100 ms, counted from 1970.
 *
 * @example
 * ```ts
 * @Every("0 3 * * *", { timezone: "Europe/Berlin" })
 * async report({ lease }: Tick, ctx: Context) {
 *   await ctx.use(reports).set("today", await sum(ctx), { lease });
 * }
 * ```
 */
export function Every(when: string | number, options?: EveryOptions): EveryDecorator;
export function Every(...said: unknown[]): unknown {
  const decorator = "@Every";
  if (said.length > 2 || isStandard(said[1])) {
    return noteMember(said, { decorator, note: '@Every lacks its schedule: write @Every("0 3 * * *")' });
  }
  const [when, options = {}] = said as [string | number, EveryOptions?];
  const scheduler: EveryScheduler = {
    name: typeof when === "number" ? `schedule every ${when} ms` : `schedule ${when}`,
    times: { when, timezone: options.timezone },
    open: (context) => new Schedule(context, { ...options, when }),
    ready: (schedule) => schedule.ready(),
    report: (schedule) => schedule.report(),
  };
  // Only own fields are checked, so an inherited `name` may be the program's own.
  const { name: storedName } = { ...options };
  const note = { as: "job", scheduler, ...storedName !== undefined && { storedName } } as const;
  return (...args: unknown[]) => noteMember(args, { decorator, note: problemOf(when, options) ?? note });
}

function problemOf(when: string | number, options: EveryOptions): string | undefined {
  if (typeof when !== "string" && !(Number.isSafeInteger(when) && when >= 100)) {
    return `@Every needs a cron expression, or an interval of at least 100 ms: current value is ${
      valueText(when)
    }`;
  }
  const known = ["timeout", "catchUp", ...typeof when === "string" ? ["timezone"] : [], "name"];
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) {
    return `@Every(${valueText(when)}) has no option ${unknown}; there is ${known.join(", ")}`;
  }
  return timeoutProblem(options.timeout);
}
