/**
 * The project's own lint rules, for `deno lint`:
 *
 * - `muon/globals`: clocks, random numbers and the platform are passed in, never taken from a global;
 * - `muon/floors`: imports point down the floors ({@link climbs});
 * - `muon/packages`: which packages a file may import ({@link strays});
 * - `muon/private`: `#name`, never TypeScript's `private`;
 * - `muon/realms`: no `instanceof` for promises and errors;
 * - `muon/builtins`: what a service loads uses no built-in that Deno Deploy lacks;
 * - `muon/texts`: no decision by the `detail` of a `MuonError`;
 * - `muon/sources`: an error that could pass for a user's decision says that it is muon's;
 * - `muon/skips`: a test is skipped only under a condition;
 * - `muon/params`: exported functions take few positional parameters;
 * - `muon/documented`: exports have doc comments.
 *
 * @module
 */

import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { climbs, isCore, strays } from "./floors.ts";
import {
  bareMembers,
  isGlobal,
  isOfValue,
  isReference,
  type RuleContext,
  type Syntax,
  unwrap,
  type Visitor,
} from "./lint_scope.ts";

const ROOT = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

const TIME = "take time from Clock (runtime/base/system/clock.ts)";
const CHANCE =
  "take chance from Random (runtime/base/system/random.ts), ids and keys from Entropy (runtime/base/system/entropy.ts)";
const MACHINE =
  "take it from Platform or Host (runtime/base/system/platform.ts, runtime/base/http/host.ts); adapters/ alone names a runtime";

/** Forbidden globals for time, random numbers and the platform, with what to use instead. */
const BANNED: ReadonlyMap<string, string> = new Map([
  ["Date", TIME],
  ["setTimeout", TIME],
  ["setInterval", TIME],
  ["setImmediate", TIME],
  ["clearTimeout", TIME],
  ["clearInterval", TIME],
  ["clearImmediate", TIME],
  ["queueMicrotask", "use a promise, or Platform's end of the turn (runtime/base/system/platform.ts)"],
  ["performance", TIME],
  ["crypto", CHANCE],
  ["process", MACHINE],
  ["Buffer", "use Uint8Array (runtime/base/util/bytes.ts)"],
  ["Deno", MACHINE],
  ["Bun", MACHINE],
]);

/** Forbidden members of globals that are otherwise allowed. */
const BANNED_MEMBERS: ReadonlyMap<string, string> = new Map([
  ["Math.random", CHANCE],
  ["AbortSignal.timeout", TIME],
]);

/** Names of the global object. Only `globalThis.name` can be checked, so every other use is an error. */
const GLOBAL_OBJECTS: ReadonlySet<string> = new Set(["globalThis", "self", "window", "global"]);

/** `preset.ts` chooses the adapter, so it may use these globals to detect the runtime. */
const PRESET_MAY: ReadonlySet<string> = new Set(["Deno", "Bun", ...GLOBAL_OBJECTS]);

/** More positional parameters than this are an error. Aim at two, then an options object. */
const MOST_PARAMS = 4;

/** Matches a doc comment at the end of a text. Line comments of other rules may follow it. */
const DOC_COMMENT = /\/\*\*(?:(?!\*\/|@module)[^])*\*\/(?:\s|\/\/.*\n)*$/;

const plugin = {
  name: "muon",
  rules: {
    globals: { create: globals },
    floors: { create: floors },
    packages: { create: packages },
    private: { create: privates },
    realms: { create: realms },
    builtins: { create: builtins },
    texts: { create: texts },
    sources: { create: sources },
    skips: { create: skips },
    params: { create: params },
    documented: { create: documented },
  },
};

export default plugin;

function pathOf(ctx: RuleContext): string {
  return relative(ROOT, ctx.filename).split(sep).join("/");
}

function globals(ctx: RuleContext): Visitor {
  const file = pathOf(ctx);
  if (!isCore(file)) return {};
  const allowed = file === "preset.ts"
    ? PRESET_MAY
    : file === "runtime/base/util/shared.ts"
    ? GLOBAL_OBJECTS
    : new Set<string>();

  const report = (node: Syntax, name: string, hint: string) =>
    ctx.report({
      node,
      message: `${name} is not to be used here: ${hint}`,
      hint,
    });

  return {
    Identifier(node) {
      const name = node.name as string;
      const holder = GLOBAL_OBJECTS.has(name) || name === "Math" || name === "AbortSignal";
      if (!holder && !BANNED.has(name)) return;
      if ((allowed.has(name) && !holder) || !isReference(node) || !isGlobal(node)) return;
      // `value instanceof Date` and `new Date(0)` do not read a clock.
      if (name === "Date" && isOfValue(node)) return;
      if (!holder) return report(node, name, BANNED.get(name)!);

      // Members of such an object: `globalThis.setTimeout`, `const { random } = Math`.
      const members = bareMembers(node);
      if (members === undefined) {
        if (allowed.has(name)) return;
        if (GLOBAL_OBJECTS.has(name)) {
          report(
            node,
            name,
            "name the one member you need, globalThis.name; as a value it hides which globals are used",
          );
        } else if (name === "Math") {
          report(node, name, "name the one member you need, Math.name; as a value it hides Math.random");
        }
        return;
      }
      for (const member of members) {
        const hint = GLOBAL_OBJECTS.has(name)
          ? allowed.has(member) ? undefined : BANNED.get(member) ?? nested(node, member)
          : BANNED_MEMBERS.get(`${name}.${member}`);
        if (hint !== undefined) report(node, `${name}.${member}`, hint);
      }
    },
  };

  /** Checks `globalThis.Math.random`, and a global object taken from the global object. */
  function nested(node: Syntax, member: string): string | undefined {
    if (GLOBAL_OBJECTS.has(member)) return "it is the same object once more";
    if (member !== "Math" && member !== "AbortSignal") return undefined;
    const inner = bareMembers(unwrap(node).parent!);
    if (inner === undefined) return `write ${member} itself`;
    return inner.map((name) => BANNED_MEMBERS.get(`${member}.${name}`)).find((hint) => hint !== undefined);
  }
}

interface Import {
  readonly node: Syntax;
  readonly specifier: string;
  readonly lazy: boolean;
  readonly type: boolean;
}

/** Visits everything that imports or exports from another file. Computed `import()` paths are not checked. */
function imports(visit: (found: Import) => void): Visitor {
  const found = (node: Syntax, source: unknown, how: { lazy?: boolean; type?: boolean }) => {
    const at = source as Syntax | null | undefined;
    const value = at?.type === "TSLiteralType" ? (at.literal as Syntax).value : at?.value;
    if (typeof value !== "string") return;
    visit({ node, specifier: value, lazy: how.lazy ?? false, type: how.type ?? false });
  };
  return {
    ImportDeclaration(node) {
      const named = node.specifiers as Syntax[];
      const types = named.length > 0 && named.every((one) => one.importKind === "type");
      found(node, node.source, { type: types || node.importKind === "type" });
    },
    ExportNamedDeclaration: (node) => found(node, node.source, { type: node.exportKind === "type" }),
    ExportAllDeclaration: (node) => found(node, node.source, { type: node.exportKind === "type" }),
    ImportExpression: (node) => found(node, node.source, { lazy: true }),
    TSImportType: (node) => found(node, node.argument, { type: true }),
  };
}

function floors(ctx: RuleContext): Visitor {
  const file = pathOf(ctx);
  return imports(({ node, specifier, lazy, type }) => {
    if (!specifier.startsWith(".")) return;
    const target = relative(ROOT, join(ROOT, dirname(file), specifier)).split(sep).join("/");
    const message = climbs(file, target, { lazy, type });
    if (message !== undefined) ctx.report({ node, message });
  });
}

function packages(ctx: RuleContext): Visitor {
  const file = pathOf(ctx);
  return imports(({ node, specifier, lazy, type }) => {
    if (specifier.startsWith(".")) return;
    const message = strays(file, specifier, { lazy, type });
    if (message !== undefined) ctx.report({ node, message });
  });
}

function privates(ctx: RuleContext): Visitor {
  const check = (node: Syntax) => {
    // There is no other way to make a constructor private.
    if (node.accessibility !== "private" || node.kind === "constructor") return;
    ctx.report({
      node,
      message: "Write #name: TypeScript's private is gone at run time, and shows in a client's types",
    });
  };
  return {
    MethodDefinition: check,
    PropertyDefinition: check,
    AccessorProperty: check,
    TSParameterProperty: check,
    TSAbstractMethodDefinition: check,
    TSAbstractPropertyDefinition: check,
  };
}

/**
 * Classes for which `instanceof` can fail on a valid value, and what to use instead. Tracers and zone.js replace the
 * global `Promise`. Jest and `node:vm` have their own `Error`.
 */
const OTHER_REALMS: ReadonlyMap<string, string> = new Map([
  ["Promise", "isPromise (runtime/base/util/async.ts)"],
  ["Error", "isError or messageOf (runtime/base/model/errors.ts)"],
]);

function realms(ctx: RuleContext): Visitor {
  const file = pathOf(ctx);
  if (!isCore(file) && !file.startsWith("adapters/")) return {};
  return {
    BinaryExpression(node) {
      const right = node.right as Syntax;
      const instead = OTHER_REALMS.get(right.name as string);
      if (node.operator !== "instanceof" || instead === undefined || !isGlobal(right)) return;
      ctx.report({
        node,
        message: `instanceof ${right.name} is false for one of another realm or library: use ${instead}`,
      });
    },
  };
}

/** What Deno 2.5 lacks, which is the version on Deno Deploy. */
const NEWER_BUILTINS = /\.getOrInsert(Computed)?$|^Iterator\.concat$|^Math\.sumPrecise$|^Temporal\./;

function builtins(ctx: RuleContext): Visitor {
  const file = pathOf(ctx);
  if (/^(bench|examples|tests|toolkit|tools)\/|_test\.ts$/.test(file)) return {};
  return {
    MemberExpression(node) {
      const name = `${(node.object as Syntax).name ?? ""}.${(node.property as Syntax).name}`;
      if (NEWER_BUILTINS.test(name)) ctx.report({ node, message: `Deno Deploy lacks ${name}` });
    },
  };
}

const SEARCHES: ReadonlySet<unknown> = new Set([
  "startsWith",
  "endsWith",
  "includes",
  "match",
  "test",
  "exec",
]);

/** A `message` may be that of any library, but a `detail` is the text of a `MuonError`. */
function texts(ctx: RuleContext): Visitor {
  const file = pathOf(ctx);
  if (!/^(runtime|os|web|edge|interop|toolkit)\/.*(?<!_test|old_error_texts)\.ts$/.test(file)) return {};
  const isDetail = (part: unknown): boolean => {
    const node = part as Syntax | undefined;
    return (node?.type === "MemberExpression" ? node.property as Syntax : node)?.name === "detail";
  };
  const isText = (part: unknown): boolean =>
    typeof (part as Syntax).value === "string" && (part as Syntax).value !== "";
  const report = (node: Syntax): void =>
    ctx.report({
      node,
      message: "Decide by the reason of an error, not by its text (runtime/base/model/error_reason.ts)",
    });
  return {
    CallExpression(node) {
      const { object, property } = node.callee as Syntax;
      const isSearch = SEARCHES.has((property as Syntax | undefined)?.name);
      if (isSearch && [object, ...node.arguments as Syntax[]].some(isDetail)) report(node);
    },
    BinaryExpression(node) {
      if (/^[!=]==$/.test(node.operator as string) && isDetail(node.left) && isText(node.right)) report(node);
    },
  };
}

/** With one of these statuses, an error of users' code makes a workflow undo its steps. */
const FINAL_STATUS =
  /^(invalid_argument|not_found|already_exists|permission_denied|failed_precondition|aborted|out_of_range|unimplemented|unauthenticated)$/;

function sources(ctx: RuleContext): Visitor {
  if (
    !/^(runtime|os|engines|edge\/\w+|interop\/(grpc|go_micro|protobuf\/derived)|web\/rest)\/.*(?<!_test)\.ts$/
      .test(pathOf(ctx))
  ) return {};
  const mayHaveId = (options: Syntax): boolean =>
    options.type !== "ObjectExpression" ||
    (options.properties as Syntax[]).some(({ key }) => key === undefined || (key as Syntax).name === "id");
  return {
    NewExpression(node) {
      const [status, , options] = node.arguments as (Syntax | undefined)[];
      if ((node.callee as Syntax).name !== "MuonError" || !FINAL_STATUS.test(String(status?.value))) return;
      if (options !== undefined && mayHaveId(options)) return;
      ctx.report({
        node,
        message: 'Give the error an id such as "muon.kv", or use ownError (runtime/base/model/own_errors.ts)',
      });
    },
  };
}

const TEST_FUNCTIONS: ReadonlySet<unknown> = new Set(["describe", "suite", "test", "it"]);
const LEAVE_OUT: ReadonlySet<unknown> = new Set(["skip", "todo", "only"]);

/** Bun reports nothing of a skipped `describe`, so the runner cannot notice one that was forgotten. */
function skips(ctx: RuleContext): Visitor {
  const nameOf = (node: unknown): unknown => (node as Syntax | undefined)?.name;
  const report = (node: Syntax): void =>
    ctx.report({ node, message: 'Skip a test only under a condition, such as { skip: without("git") }' });
  return {
    MemberExpression(node) {
      const isCalled = node.parent?.type === "CallExpression";
      if (isCalled && TEST_FUNCTIONS.has(nameOf(node.object)) && LEAVE_OUT.has(nameOf(node.property))) {
        report(node);
      }
    },
    Property(node) {
      const isOfTest = TEST_FUNCTIONS.has(nameOf(node.parent?.parent?.callee));
      const isFixed = ["Literal", "TemplateLiteral"].includes((node.value as Syntax).type);
      if (isOfTest && isFixed && LEAVE_OUT.has(nameOf(node.key))) report(node);
    },
  };
}

function params(ctx: RuleContext): Visitor {
  if (!isCore(pathOf(ctx))) return {};
  return {
    ExportNamedDeclaration(node) {
      const made = node.declaration as Syntax | null;
      if (made?.type !== "FunctionDeclaration") return;
      const count = (made.params as Syntax[]).length;
      if (count <= MOST_PARAMS) return;
      ctx.report({
        node: made,
        message: `${
          nameOf(made)
        } has ${count} parameters, more than ${MOST_PARAMS}: take two, then an options bag`,
      });
    },
  };
}

function documented(ctx: RuleContext): Visitor {
  if (!isCore(pathOf(ctx))) return {};
  const need = (node: Syntax, name: string) => {
    if (DOC_COMMENT.test(ctx.sourceCode.text.slice(0, node.range[0]))) return;
    ctx.report({
      node,
      message: `${name} is exported and has no doc comment: say what it is, and in which units`,
    });
  };
  const overloaded = new Set<string>();
  return {
    ExportNamedDeclaration(node) {
      const made = node.declaration as Syntax | null;
      if (!made) return;
      const name = nameOf(made);
      // Callers see only the overloads of a function, not its implementation.
      if (made.type === "TSDeclareFunction") overloaded.add(name);
      else if (made.type === "FunctionDeclaration" && overloaded.has(name)) return;
      need(node, name);
      const seen = new Set<string>();
      for (const member of membersOf(made)) {
        const key = (member.key as Syntax | undefined)?.name;
        if (typeof key !== "string" || seen.has(key)) continue;
        seen.add(key);
        need(member, `${name}.${key}`);
      }
    },
  };
}

function nameOf(made: Syntax): string {
  const named = made.type === "VariableDeclaration" ? (made.declarations as Syntax[])[0] : made;
  return String((named?.id as Syntax | undefined)?.name ?? "this");
}

function membersOf(made: Syntax): Syntax[] {
  if (made.type === "TSInterfaceDeclaration") return (made.body as Syntax).body as Syntax[];
  if (made.type !== "TSTypeAliasDeclaration") return [];
  const type = made.typeAnnotation as Syntax;
  return type.type === "TSTypeLiteral" ? type.members as Syntax[] : [];
}
