/**
 * `@Every`: runs a method on a schedule, on one node of the service.
 *
 * @module
 */

import type { BuiltInResource } from "../../runtime/base/model/resource.ts";
import { isStandard, noteMember } from "../../decorators/bag.ts";
import type { InstanceSide, PublicMember } from "../../decorators/types.ts";
import type { Context, Resource } from "../../runtime/base/model/context.ts";
import { timeoutProblem } from "../../runtime/base/model/definition.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { type EveryOptions, Schedule, type Tick } from "./schedule.ts";

/** The schedule of a job, as it was passed to `@Every`. */
export interface JobScheduleSpec {
  /** A cron expression, or an interval in ms. */
  readonly when: string | number;
  /** The time zone of a cron expression. @default {"UTC"} */
  readonly timezone?: string | undefined;
}

/** The resource that runs the schedule of one `@Every` method. */
export interface EveryScheduler extends Resource<Schedule> {
  /** The schedule, for a platform that must know it before the service starts. */
  readonly times: JobScheduleSpec;
}

/** A decorator for scheduled methods. It works as a standard decorator and as a legacy decorator. */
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
 * Runs a method on a schedule, at most once for each scheduled time among all nodes that share a store. If the schedule
 * is invalid, the service does not start.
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
export function Every(...everyArgs: unknown[]): unknown {
  const decorator = "@Every";
  if (everyArgs.length > 2 || isStandard(everyArgs[1])) {
    return noteMember(everyArgs, { decorator, note: '@Every lacks its schedule: write @Every("0 3 * * *")' });
  }
  const [when, options = {}] = everyArgs as [string | number, EveryOptions?];
  const scheduler: EveryScheduler & BuiltInResource = {
    name: typeof when === "number" ? `schedule every ${when} ms` : `schedule ${when}`,
    isBuiltIn: true,
    times: { when, timezone: options.timezone },
    open: (context) => new Schedule(context, { ...options, when }),
    ready: (schedule) => schedule.ready(),
    report: (schedule) => schedule.report(),
  };
  // Copy the options to read only an own `name`. Only own fields are validated, so an inherited `name` may mean
  // something else in the program.
  const { name: storedName } = { ...options };
  const jobMetadata = { as: "job", scheduler, ...storedName !== undefined && { storedName } } as const;
  return (...args: unknown[]) =>
    noteMember(args, { decorator, note: scheduleProblemOf(when, options) ?? jobMetadata });
}

function scheduleProblemOf(when: string | number, options: EveryOptions): string | undefined {
  if (typeof when !== "string" && !(Number.isSafeInteger(when) && when >= 100)) {
    return `@Every needs a cron expression, or an interval of at least 100 ms: current value is ${
      valueText(when)
    }`;
  }
  const allowedOptions = ["timeout", "catchUp", ...typeof when === "string" ? ["timezone"] : [], "name"];
  const unknownOption = Object.keys(options).find((name) => !allowedOptions.includes(name));
  if (unknownOption !== undefined) {
    return `@Every(${valueText(when)}) has no option ${unknownOption}; there is ${allowedOptions.join(", ")}`;
  }
  return timeoutProblem(options.timeout);
}
