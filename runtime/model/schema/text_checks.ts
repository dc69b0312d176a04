/**
 * Gives the annotation `x-checked` to a text in a union with numbers, if the text has a check that JSON Schema does not show. A
 * door cannot know whether such a member takes the `1.50` of a query.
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
    };
  };
}

interface ValibotPart {
  readonly kind: string;
  readonly type: string;
  readonly pipe?: readonly ValibotPart[];
  readonly options?: readonly ValibotPart[];
}

/** What a converter passes to its hook, for each part of a schema. */
interface Converted {
  readonly zodSchema?: ZodPart;
  readonly valibotSchema?: ValibotPart;
  readonly jsonSchema: Json;
}

const HOOKS: Readonly<Record<string, string>> = { zod: "override", valibot: "overrideSchema" };
const SHOWN_ACTION = /^(?:string|(?:min_|max_)?length|non_empty|regex)$/;

/** Returns the options of a library's converter with the hook that marks the checks. The hook of `options` runs, too. */
export function markingChecks(vendor: string, options?: Json): Json | undefined {
  const name = HOOKS[vendor];
  if (name === undefined) return options;
  const hook = (part: Converted): unknown => {
    markChecks(part);
    return (options?.[name] as ((part: Converted) => unknown) | undefined)?.(part);
  };
  return { ...options, [name]: hook };
}

function markChecks({ zodSchema, valibotSchema, jsonSchema: { anyOf } }: Converted): void {
  if (!Array.isArray(anyOf) || !anyOf.some(({ type }) => type === "number" || type === "integer")) return;
  const checked = zodSchema?._zod.def.options?.map(hasZodCheck) ??
    valibotSchema?.options?.map(hasValibotCheck);
  for (const [at, member] of anyOf.entries()) {
    if (checked?.[at] && member.type === "string") anyOf[at] = { ...member, "x-checked": true };
  }
}

function hasZodCheck({ _zod: { def } }: ZodPart): boolean {
  return def.type === "pipe" || (def.checks ?? []).some((check) => check._zod.def.check === "custom");
}

function hasValibotCheck({ kind, type, pipe }: ValibotPart): boolean {
  return pipe?.some(hasValibotCheck) ?? (kind !== "metadata" && !SHOWN_ACTION.test(type));
}
