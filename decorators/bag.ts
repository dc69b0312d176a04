/**
 * Decorators store notes in the metadata object of their class until the class is scanned. Standard decorators get that
 * object from the compiler. For legacy decorators (`experimentalDecorators`) it is created here.
 *
 * @module
 */

import { valueText } from "../runtime/base/model/errors.ts";
import type { RecordOptions } from "../runtime/base/model/event.ts";
import type { EndpointDefinition, ServiceDefinition } from "../runtime/base/model/definition.ts";
import type { Interceptor } from "../runtime/base/model/interceptor.ts";
import type { JobDefinition } from "../runtime/base/model/job.ts";
import type { WorkflowJob } from "../runtime/server/workflows.ts";
import type { AnySchema } from "../runtime/base/schema/schema.ts";
import type { WorkflowContract } from "./workflow_contract.ts";
import { didYouMean } from "../runtime/base/util/suggest.ts";
import type { MethodOptions, ServiceOptions, SubscribeTopicOptions } from "./options.ts";

// Bun and Node do not have `Symbol.metadata` yet. Compiled code reads it when a decorated class is evaluated, which is
// after this module. Source: https://github.com/tc39/proposal-decorator-metadata
const METADATA: symbol = (Symbol as { metadata?: symbol }).metadata ??= Symbol.for("Symbol.metadata");

// A global symbol, so that a class decorated with one copy of muon works with another copy.
const NOTES = Symbol.for("muon.notes.v1");

/** A note of a decorator that has checked the names of its options. */
export interface CheckedNames {
  /** The result of {@link unknownOptionProblems}. @default {none} */
  readonly unknownOptions?: readonly string[];
}

/** Describes each option that a decorator does not know, in words that follow the decorator's name. */
export function unknownOptionProblems(options: object, known: object): string[] {
  const names = Object.keys(known);
  return Object.keys(options).filter((name) => !names.includes(name))
    .map((name) =>
      `has no option ${JSON.stringify(name)}${didYouMean(name, names) || ": correct its name, or remove it"}`
    );
}

/** The arguments of `@Service`. */
export interface ServiceNote extends ServiceOptions, CheckedNames {
  /** The service's name, not checked yet. */
  readonly name: string;
  /** The definition that the class implements, not checked yet. @default {its `@Method`s define the service} */
  readonly definition?: ServiceDefinition;
}

/** The arguments of one `@Method`. */
export interface MethodNote extends MethodOptions, CheckedNames {
  /** Distinguishes it from a {@link SubscribeNote}. */
  readonly as: "method";
}

/** The arguments of one `@Subscribe`. */
export interface SubscribeNote extends SubscribeTopicOptions, RecordOptions, CheckedNames {
  /** Distinguishes it from a {@link MethodNote}. */
  readonly as: "subscribe";
  /** The topic's name, not checked yet. */
  readonly topic: string;
  /** Schema of the events. */
  readonly input?: AnySchema | undefined;
}

/** A method that a decorator adds to a service. */
export interface AddedMethod {
  /** The name under which clients find it. */
  readonly member: string;
  /** Its options. */
  readonly note: MethodNote;
  /** Handles its calls. */
  readonly handle: NonNullable<EndpointDefinition["addedHandler"]>;
}

/** What a workflow adds to its service: a job that works on its runs, and the methods that reach them. */
export interface WorkflowParts extends Omit<WorkflowJob, "member"> {
  /** One method for each operation. */
  readonly methods: readonly AddedMethod[];
}

/** The note of one `@Workflow`. */
export interface WorkflowNote {
  /** Distinguishes it from the other notes. */
  readonly as: "workflow";
  /** Its options, for the comparison with a contract and with a base class. */
  readonly options: WorkflowContract & { readonly perAccount?: boolean };
  /** Returns what the decorated member adds. */
  partsOf(member: string): WorkflowParts;
}

/** The arguments of one decorator of a member. */
export type MemberNote =
  | MethodNote
  | SubscribeNote
  | WorkflowNote
  | { readonly as: "intercept"; readonly interceptors: readonly Interceptor[] }
  | { readonly as: "job" } & Omit<JobDefinition, "member">;

/** The notes of one class, without those of its base classes. */
export interface Notes {
  /** One note for each `@Service` on the class. */
  readonly services: ServiceNote[];
  /** Notes by member, in source order. */
  readonly members: Map<string, MemberNote[]>;
  /** Mistakes that decorators found. The scan reports them, because only then the class's name is known. */
  readonly problems: string[];
}

/** The second argument of a standard decorator, with the fields that are used here. */
export interface StandardContext {
  /** Kind of the decorated element: `class`, `method`, `field` … */
  readonly kind: string;
  /** Its name. */
  readonly name?: string | symbol;
  /** Whether the member is static. */
  readonly static?: boolean;
  /** Whether its name begins with `#`. */
  readonly private?: boolean;
  /** The metadata object of the class. */
  readonly metadata?: object;
  /** Only standard decorators have it. */
  readonly addInitializer: unknown;
}

/** Whether a decorator's second argument is that of a standard decorator. */
export function isStandard(context: unknown): context is StandardContext {
  return typeof context === "object" && context !== null &&
    typeof (context as StandardContext).kind === "string" && "addInitializer" in context;
}

/**
 * Returns the notes of the class to which a standard decorator is being applied.
 *
 * @throws {TypeError} If the compiler provides no metadata object.
 */
export function notesOfContext(context: StandardContext): Notes {
  if (context.metadata === undefined) {
    throw new TypeError(
      `The compiler gives decorators no metadata at ${context.kind} "${
        String(context.name)
      }": compile with ` +
        `TypeScript 5.2, esbuild 0.21, or later`,
    );
  }
  return notesIn(context.metadata);
}

/** Returns the notes of a class to which a legacy decorator is being applied. Creates its metadata object if needed. */
export function notesOfClass(target: object): Notes {
  if (!Object.hasOwn(target, METADATA)) {
    const inherited = (target as Record<symbol, unknown>)[METADATA];
    const value = Object.create(typeof inherited === "object" ? inherited : null);
    Object.defineProperty(target, METADATA, { value, configurable: true, writable: true });
  }
  return notesIn((target as Record<symbol, object>)[METADATA]!);
}

/** Picks the options that are present. One that is present but `undefined` is a mistake, which the scan reports. */
export function given<T extends object, K extends keyof T>(
  options: T,
  names: readonly K[],
): Partial<Pick<T, K>> {
  const present: Partial<Pick<T, K>> = {};
  for (const name of names) if (name in options) present[name] = options[name];
  return present;
}

/** Returns a class's own notes, without those of its base classes; `undefined` if it has no decorators. */
export function ownNotes(target: object): Notes | undefined {
  if (!Object.hasOwn(target, METADATA)) return undefined;
  const bag = (target as Record<symbol, object | null | undefined>)[METADATA];
  if (typeof bag !== "object" || bag === null || !Object.hasOwn(bag, NOTES)) return undefined;
  return (bag as Record<symbol, Notes>)[NOTES];
}

/**
 * Stores a note about a member. If the member cannot belong to a service, stores a problem for the scan to report.
 *
 * @param args The arguments of the decorator, standard or legacy.
 * @param what The decorator, and its note or a text that says what is wrong with it.
 * @throws {TypeError} If the decorator is on a class.
 */
export function noteMember(
  args: readonly unknown[],
  { decorator, note }: {
    readonly decorator: "@Method" | "@Subscribe" | "@Every" | "@Workflow" | "@Intercept";
    readonly note: MemberNote | string;
  },
): void {
  const place = isStandard(args[1]) ? placeOfContext(args[1]) : placeOfTarget(args);
  if (place === undefined) {
    const name = typeof args[0] === "function" && args[0].name !== "" ? `class "${args[0].name}"` : "a class";
    throw new TypeError(
      `${decorator} stands at ${name}: it belongs at a method; a class takes @Service("name")`,
    );
  }
  const { notes, member, what } = place;
  if (what !== undefined) {
    notes.problems.push(`${what} "${member}" has ${decorator}: ${adviceFor(what, member)}`);
    return;
  }
  if (typeof note === "string") {
    notes.problems.push(`member "${member}": ${note}`);
    return;
  }
  const list = notes.members.get(member);
  if (list === undefined) notes.members.set(member, [note]);
  else {
    // Decorators of one member run from the last to the first. Notes are kept in source order.
    list.unshift(note);
  }
}

interface Place {
  readonly notes: Notes;
  readonly member: string;
  /** Description of the member, if it is not a public method. */
  readonly what: string | undefined;
}

function placeOfContext(context: StandardContext): Place | undefined {
  if (context.kind === "class") return undefined;
  const what = context.private === true
    ? `private ${context.kind}`
    : context.static === true
    ? `static ${context.kind}`
    : context.kind !== "method"
    ? context.kind
    : typeof context.name === "symbol"
    ? "symbol"
    : undefined;
  return { notes: notesOfContext(context), member: String(context.name), what };
}

function placeOfTarget([target, key, descriptor]: readonly unknown[]): Place | undefined {
  if (key === undefined || target === null || target === undefined) return undefined;
  const isStatic = typeof target === "function";
  const { value, get, set } = (descriptor ?? {}) as PropertyDescriptor;
  const kind = typeof value === "function"
    ? "method"
    : get !== undefined && set !== undefined
    ? "accessor"
    : get !== undefined
    ? "getter"
    : set !== undefined
    ? "setter"
    : "field";
  const what = isStatic
    ? `static ${kind}`
    : kind !== "method"
    ? kind
    : typeof key === "symbol"
    ? "symbol"
    : undefined;
  const cls = isStatic ? target : (target as object).constructor;
  if (typeof cls !== "function" || (!isStatic && cls.prototype !== target)) {
    throw new TypeError(
      `A member called "constructor" hides the class of member "${
        String(key)
      }" from its decorator: rename it`,
    );
  }
  return {
    notes: notesOfClass(cls),
    member: String(key),
    what,
  };
}

function adviceFor(what: string, member: string): string {
  if (what.startsWith("private")) {
    return "nobody outside the class can reach it; drop the # to serve it, or the decorator to keep it";
  }
  if (what.startsWith("static")) return "only an instance serves calls; drop `static`";
  if (what === "symbol") return "a name on the wire is a string; write a method with a name";
  return `only a method can be served; write \`${member}(input) { … }\``;
}

function notesIn(bag: object): Notes {
  if (!Object.hasOwn(bag, NOTES)) {
    const value: Notes = { services: [], members: new Map(), problems: [] };
    Object.defineProperty(bag, NOTES, { value });
  }
  return (bag as Record<symbol, Notes>)[NOTES]!;
}

/** Says what is wrong if a decorator's options are no object. `example` is a correct use of that decorator. */
export function optionsProblem(options: unknown, example: string): string | undefined {
  if (Object(options) === options) return undefined;
  return `the options must be an object: current value is ${valueText(options)}; write ${example}`;
}
