/**
 * Finds the code that only words a message. Stryker leaves it alone, as tests need not repeat each message.
 *
 * @module
 */

/** What is used of a node of Babel's syntax tree. */
interface Syntax {
  readonly type: string;
  readonly name?: string;
  readonly value?: unknown;
  readonly id?: Syntax;
  readonly expression?: Syntax;
  readonly callee?: Syntax;
  readonly object?: Syntax;
  readonly property?: Syntax;
  readonly quasis?: readonly { readonly value: { readonly raw: string } }[];
}

/** A node with its place in the tree. */
export interface SyntaxPath {
  readonly node: Syntax;
  readonly parentPath: SyntaxPath | null;
}

const LOG_LEVELS = /^(debug|info|warn|error)$/;

/** Returns why Stryker ignores a node and all below it, or `undefined` if Stryker may change it. */
export function changesOnlyMessage(path: SyntaxPath): string | undefined {
  if (isLogCall(path.node.type === "ExpressionStatement" ? path.node.expression! : path.node)) {
    return "a log line";
  }
  if (isSentence(path.node) && isInError(path)) return "the message of an error";
  return undefined;
}

function isLogCall({ callee }: Syntax): boolean {
  const logger = callee?.object?.property ?? callee?.object;
  return LOG_LEVELS.test(callee?.property?.name ?? "") && (logger?.id ?? logger)?.name === "log";
}

/** An error's code, such as `not_found`, has no space. */
function isSentence({ type, value, quasis }: Syntax): boolean {
  if (type === "StringLiteral") return String(value).includes(" ");
  return quasis?.some(({ value }) => value.raw.includes(" ")) ?? false;
}

function isInError({ parentPath }: SyntaxPath): boolean {
  if (parentPath === null) return false;
  const { type, callee } = parentPath.node;
  return type === "NewExpression" && /Error$/.test(callee?.name ?? "") || isInError(parentPath);
}
