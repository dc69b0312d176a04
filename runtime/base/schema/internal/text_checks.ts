/**
 * Adds the annotation `x-checked` to a string in a union with numbers, if the string has a check that JSON Schema does
 * not show. An HTTP entry point needs this annotation, because it cannot know whether such a member accepts a query
 * value like `1.50`. Also adds `x-preprocess` to an object behind a `preprocess`, which may read undeclared fields.
 *
 * @module
 */

type Json = Record<string, unknown>;

interface ZodPart {
  readonly _zod: {
    readonly def: {
      readonly type?: string;
      readonly check?: string;
      readonly checks?: readonly ZodPart[];
      readonly options?: readonly ZodPart[];
      readonly in?: ZodPart;
    };
  };
}

interface ValibotPart {
  readonly kind: string;
  readonly type: string;
  readonly pipe?: readonly ValibotPart[];
  readonly options?: readonly ValibotPart[];
}

/** What a library's JSON Schema converter passes to its hook, for each part of a schema. */
interface HookContext {
  readonly zodSchema?: ZodPart;
  readonly valibotSchema?: ValibotPart;
  readonly jsonSchema: Json;
}

const HOOK_NAME_BY_VENDOR: Readonly<Record<string, string>> = { zod: "override", valibot: "overrideSchema" };
const ACTIONS_SHOWN_IN_JSON_SCHEMA = /^(?:string|(?:min_|max_)?length|non_empty|regex)$/;

/**
 * Returns the options for a library's JSON Schema converter, with a hook that adds `x-checked`. If `options` has its
 * own hook, that hook runs, too.
 */
export function markingChecks(vendor: string, options?: Json): Json | undefined {
  const hookName = HOOK_NAME_BY_VENDOR[vendor];
  if (hookName === undefined) return options;
  const hook = (part: HookContext): unknown => {
    markChecks(part);
    markPreprocess(part);
    return (options?.[hookName] as ((part: HookContext) => unknown) | undefined)?.(part);
  };
  return { ...options, [hookName]: hook };
}

function markChecks({ zodSchema, valibotSchema, jsonSchema: { anyOf } }: HookContext): void {
  if (!Array.isArray(anyOf) || !anyOf.some(({ type }) => type === "number" || type === "integer")) return;
  const hasCheckByOption = zodSchema?._zod.def.options?.map(hasZodCheck) ??
    valibotSchema?.options?.map(hasValibotCheck);
  for (const [index, member] of anyOf.entries()) {
    if (hasCheckByOption?.[index] && member.type === "string") {
      anyOf[index] = { ...member, "x-checked": true };
    }
  }
}

function markPreprocess({ zodSchema, jsonSchema }: HookContext): void {
  if (zodSchema?._zod.def.in?._zod.def.type !== "transform") return;
  const mark = (member: Json): Json =>
    member.type === "object" || member.type === "array" ? { ...member, "x-preprocess": true } : member;
  Object.assign(jsonSchema, mark(jsonSchema));
  for (const keyword of ["anyOf", "oneOf"]) {
    if (Array.isArray(jsonSchema[keyword])) jsonSchema[keyword] = jsonSchema[keyword].map(mark);
  }
}

function hasZodCheck({ _zod: { def } }: ZodPart): boolean {
  return def.type === "pipe" || (def.checks ?? []).some((check) => check._zod.def.check === "custom");
}

function hasValibotCheck({ kind, type, pipe }: ValibotPart): boolean {
  return pipe?.some(hasValibotCheck) ?? (kind !== "metadata" && !ACTIONS_SHOWN_IN_JSON_SCHEMA.test(type));
}
