/**
 * Helpers for the lint rules: is a name used as a value, and is it the global one?
 *
 * `deno lint` gives plugins no scopes. The rules look for few names, so the scopes around a name are searched when it
 * is found, from the inside out.
 *
 * @module
 */

/** A node of the syntax tree, as far as needed here: ESTree with TypeScript's additions. */
export interface Syntax {
  /** Type of the node, such as `Identifier`. */
  readonly type: string;
  /** Start and end in the file's text. */
  readonly range: readonly [number, number];
  /** The parent node. `undefined` at the top. */
  readonly parent?: Syntax;
  /** Its other properties. */
  readonly [part: string]: unknown;
}

/** Functions that `deno lint` calls for each node, by node type. */
export type Visitor = Record<string, (node: Syntax) => void>;

/** The context of a rule: the part of Deno's own type that the rules here use. */
export interface RuleContext {
  /** The file's absolute path. */
  readonly filename: string;
  /** The file's text. */
  readonly sourceCode: { readonly text: string };
  /** Reports a problem. */
  report(complaint: { node: Syntax; message: string; hint?: string }): void;
}

/** TypeScript nodes that contain values. All other nodes whose type begins with TS contain types. */
const TS_VALUES = new Set([
  "TSAsExpression",
  "TSSatisfiesExpression",
  "TSNonNullExpression",
  "TSTypeAssertion",
  "TSInstantiationExpression",
  "TSEnumDeclaration",
  "TSEnumBody",
  "TSEnumMember",
  "TSModuleDeclaration",
  "TSModuleBlock",
  "TSExportAssignment",
  "TSParameterProperty",
  "TSAbstractMethodDefinition",
  "TSAbstractPropertyDefinition",
  "TSDeclareFunction",
  "TSEmptyBodyFunctionExpression",
]);

/** Nodes that change an expression's type but not its value. */
const CASTS = new Set([
  "TSAsExpression",
  "TSSatisfiesExpression",
  "TSNonNullExpression",
  "TSTypeAssertion",
  "ChainExpression",
]);

/**
 * Whether a name is used as a value. It is not if it names a property or a label, or belongs to a type or an import.
 *
 * @param node The identifier.
 */
export function isReference(node: Syntax): boolean {
  const parent = node.parent;
  if (!parent) return false;
  switch (parent.type) {
    case "MemberExpression":
      if (parent.property === node && !parent.computed) return false;
      break;
    case "Property":
      // The shorthand `{ process }` is visited twice, as key and as value. Only the value counts.
      if (parent.key === node && !parent.computed) return false;
      break;
    case "MethodDefinition":
    case "PropertyDefinition":
    case "AccessorProperty":
    case "TSAbstractMethodDefinition":
    case "TSAbstractPropertyDefinition":
    case "TSEnumMember":
      if ((parent.key ?? parent.id) === node && !parent.computed) return false;
      break;
    case "LabeledStatement":
    case "BreakStatement":
    case "ContinueStatement":
    case "MetaProperty":
    case "ImportSpecifier":
    case "ImportDefaultSpecifier":
    case "ImportNamespaceSpecifier":
    case "ImportAttribute":
    case "ExportSpecifier":
    case "ExportAllDeclaration":
      return false;
  }
  for (let at: Syntax | undefined = parent; at; at = at.parent) {
    if (at.type.startsWith("TS") && !TS_VALUES.has(at.type)) return false;
    if (/Statement$|^Program$/.test(at.type)) return true;
  }
  return true;
}

/**
 * Whether a name is global: no scope around it declares it.
 *
 * @param node The identifier.
 */
export function isGlobal(node: Syntax): boolean {
  const name = node.name as string;
  for (let at = node.parent; at; at = at.parent) {
    if (declaredBy(at).includes(name)) return false;
  }
  return true;
}

/**
 * Returns the members of an object that an expression uses: `x.name`, `x["name"]`, `const { name, other } = x`.
 *
 * @param node The object.
 * @returns Their names. `undefined`: the object is used as a value, or with a computed key.
 */
export function bareMembers(node: Syntax): string[] | undefined {
  const whole = unwrap(node);
  const parent = whole.parent!;
  if (parent.type === "MemberExpression" && parent.object === whole) {
    const name = keyOf(parent.property as Syntax, parent.computed === true);
    return name === undefined ? undefined : [name];
  }
  const pattern = parent.type === "VariableDeclarator" && parent.init === whole
    ? parent.id as Syntax
    : parent.type === "AssignmentExpression" && parent.right === whole
    ? parent.left as Syntax
    : undefined;
  if (pattern?.type !== "ObjectPattern") return undefined;
  const names: string[] = [];
  for (const property of pattern.properties as Syntax[]) {
    if (property.type !== "Property") return undefined;
    const name = keyOf(property.key as Syntax, property.computed === true);
    if (name === undefined) return undefined;
    names.push(name);
  }
  return names;
}

/**
 * Whether a class is only compared, or constructed from a value: `value instanceof Date`, `new Date(0)`. Neither reads
 * a clock.
 *
 * @param node The name of the class.
 */
export function isOfValue(node: Syntax): boolean {
  const parent = node.parent;
  if (parent?.type === "NewExpression") {
    return parent.callee === node && (parent.arguments as unknown[]).length > 0;
  }
  return parent?.type === "BinaryExpression" && parent.right === node;
}

/**
 * Returns an expression with the casts around it: in `(x as Y)!.z`, the part before `.z`.
 *
 * @param node The expression inside the casts.
 */
export function unwrap(node: Syntax): Syntax {
  let whole = node;
  while (whole.parent && CASTS.has(whole.parent.type) && whole.parent.expression === whole) {
    whole = whole.parent;
  }
  return whole;
}

function keyOf(key: Syntax, computed: boolean): string | undefined {
  if (!computed) return String(key.name ?? key.value);
  return key.type === "Literal" && typeof key.value === "string" ? key.value : undefined;
}

function declaredBy(scope: Syntax): string[] {
  switch (scope.type) {
    case "Program":
    case "BlockStatement":
    case "StaticBlock":
    case "TSModuleBlock":
      return (scope.body as Syntax[]).flatMap(declaredIn);
    case "SwitchStatement":
      return (scope.cases as Syntax[]).flatMap((one) => (one.consequent as Syntax[]).flatMap(declaredIn));
    case "FunctionDeclaration":
    case "FunctionExpression":
    case "ArrowFunctionExpression":
    case "TSDeclareFunction":
    case "TSEmptyBodyFunctionExpression":
      return [...namesIn(scope.id), ...(scope.params as Syntax[]).flatMap(namesIn)];
    case "ClassDeclaration":
    case "ClassExpression":
      return namesIn(scope.id);
    case "ForStatement":
      return declaredIn(scope.init);
    case "ForInStatement":
    case "ForOfStatement":
      return declaredIn(scope.left);
    case "CatchClause":
      return namesIn(scope.param);
    default:
      return [];
  }
}

// Another rule forbids `var`, so every declaration belongs to its block.
function declaredIn(part: unknown): string[] {
  const statement = part as Syntax | null | undefined;
  // `declare const process: …` only says that the global exists.
  if (!statement || statement.declare === true) return [];
  switch (statement.type) {
    case "VariableDeclaration":
      return (statement.declarations as Syntax[]).flatMap((one) => namesIn(one.id));
    case "FunctionDeclaration":
    case "ClassDeclaration":
    case "TSDeclareFunction":
    case "TSEnumDeclaration":
    case "TSModuleDeclaration":
      return namesIn(statement.id);
    case "ImportDeclaration":
      return (statement.specifiers as Syntax[]).flatMap((one) => namesIn(one.local));
    case "ExportNamedDeclaration":
    case "ExportDefaultDeclaration":
      return declaredIn(statement.declaration);
    default:
      return [];
  }
}

function namesIn(part: unknown): string[] {
  const pattern = part as Syntax | null | undefined;
  switch (pattern?.type) {
    case "Identifier":
      return [pattern.name as string];
    case "ObjectPattern":
      return (pattern.properties as Syntax[]).flatMap((one) =>
        namesIn(one.type === "Property" ? one.value : one)
      );
    case "ArrayPattern":
      return (pattern.elements as unknown[]).flatMap(namesIn);
    case "AssignmentPattern":
      return namesIn(pattern.left);
    case "RestElement":
      return namesIn(pattern.argument);
    case "TSParameterProperty":
      return namesIn(pattern.parameter);
    default:
      return [];
  }
}
