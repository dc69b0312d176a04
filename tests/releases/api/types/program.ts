/**
 * Writes a program that assigns released and current declarations to each other. It rewrites the declaration files of
 * both, so that the program can import all that it compares.
 *
 * @module
 */

import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import {
  isMethodDeclaration,
  isMethodSignatureDeclaration,
  type Node,
  SyntaxKind,
  type TypeParameterDeclaration,
} from "typescript/unstable/ast";
import { SymbolFlags } from "typescript/unstable/sync";
import { onlyPassed } from "./directions.ts";
import { type Declaration, type Graph, nameOf, nodesIn } from "./graph.ts";
import { type Change, isNominal, type Succession } from "./successors.ts";

/** A line of the program. It exports the two types that it compares, as `Released<line>` and `Current<line>`. */
export interface Comparison {
  /** What is compared, as in {@link Change.name}. */
  readonly name: string;
  readonly code: string;
}

/** A replacement in the text of a file. */
type Edit = readonly [start: number, end: number, text: string];

/**
 * The argument for a type parameter without a constraint. It is a row of a table and a service at once, so that mapped
 * types have members: it has fields, lists, a method, a stream and a workflow.
 */
const SAMPLE = `{
  name: string; cents: number; paid?: boolean; tags: string[]; at: Date;
  hello(input: { name: string }): Promise<{ text: string }>;
  count(input: number): AsyncIterable<number>;
  order(input: string, flow: { "~signals"?: { paid: number } }): Promise<string>;
}`;

/** Prepares the declaration files, and returns the lines of the program. */
export function writeComparisons({ shared, changes }: Succession, release: Graph): Comparison[] {
  const changed = new Set(changes.map(({ released }) => released));
  for (const [file, declarations] of Map.groupBy(release.all, ({ file }) => file)) {
    const source = readFileSync(file, "utf8");
    const edits = declarations.flatMap((declaration): Edit[] => {
      const current = shared.get(declaration);
      if (current === undefined) return declaration.statements.flatMap(strictMethods);
      return [
        ...declaration.statements.flatMap(changed.has(declaration) ? releasedCopy : removal),
        [source.length, source.length, aliasOf(declaration, current)],
      ];
    });
    const samples = declarations.filter((each) => changed.has(each)).map(samplesOf);
    writeFileSync(file, edited(source, edits) + samples.join(""));
  }
  for (const { file, name } of new Set([...shared.values(), ...changes.map(({ current }) => current)])) {
    appendFileSync(file, `export { ${name} as Current_${name} };\n`);
  }
  const comparisons: Comparison[] = [];
  const [passed, exported] = [onlyPassed(release), new Set(release.exports.values())];
  for (const change of changes) {
    const isReceived = !passed.has(change.released);
    // Users can get an instance of a class that is not exported, but not the class.
    for (
      const kind of exported.has(change.released) ? [SymbolFlags.Type, SymbolFlags.Value] : [SymbolFlags.Type]
    ) {
      if (!(change.released.flags & kind)) continue;
      comparisons.push({
        name: change.name,
        code: codeOf(change, { kind, isReceived, line: comparisons.length }),
      });
    }
  }
  return comparisons;
}

/** Users may pass, implement or fake any type but a class with private members. */
function codeOf(
  { released, current }: Change,
  { kind, isReceived, line }: {
    readonly kind: SymbolFlags;
    readonly isReceived: boolean;
    readonly line: number;
  },
): string {
  const isValue = kind === SymbolFlags.Value;
  const parameters = !isValue || released.flags & SymbolFlags.Function ? typeParametersOf(released) : [];
  const typesWith = (given: readonly string[]): string[] =>
    [`${moduleOf(released)}.Released_${released.name}`, `${moduleOf(current)}.Current_${current.name}`]
      .map((name) => `${isValue ? "typeof " : ""}${name}${listOf(given)}`);
  const assignments = ([was, is]: readonly string[], open: readonly string[] = []): string[] => [
    ...isReceived || isNominal(released) ? [`${listOf(open)}(current: ${is}): ${was} => current;`] : [],
    ...isValue || isNominal(released) ? [] : [`${listOf(open)}(released: ${was}): ${is} => released;`],
  ];
  const names = parameters.map(({ name }) => name.text);
  const sampled = typesWith(names.map((name) => `${moduleOf(released)}.Samples_${released.name}.${name}`));
  // Users' generic code leaves the arguments open. The compiler cannot compare mapped or conditional types in that way.
  const staysOpen = !isValue && !(released.flags & SymbolFlags.TypeAlias) && names.length > 0 &&
    parameters.every(({ constraint }) => constraint === undefined);
  return [
    `export type Released${line} = ${sampled[0]}; export type Current${line} = ${sampled[1]};`,
    ...assignments(sampled),
    ...staysOpen ? assignments(typesWith(names), names) : [],
  ].join(" ");
}

function listOf(types: readonly string[]): string {
  return types.length === 0 ? "" : `<${types.join(", ")}>`;
}

function moduleOf({ file }: Declaration): string {
  return `import(${specifierOf(file)})`;
}

function specifierOf(file: string): string {
  return JSON.stringify(file.replace(/\.d\.ts$/, ".js"));
}

/** Returns none for a function with overloads, which may each have other parameters. */
function typeParametersOf({ statements, flags }: Declaration): readonly TypeParameterDeclaration[] {
  if (flags & SymbolFlags.Function && statements.length > 1) return [];
  return statements.map((each) =>
    (each as { typeParameters?: readonly TypeParameterDeclaration[] }).typeParameters
  )
    .find((parameters) => parameters !== undefined) ?? [];
}

/** The samples have the names of the parameters, because a constraint may name another parameter. */
function samplesOf(declaration: Declaration): string {
  const samples = typeParametersOf(declaration).map(({ name, constraint }) =>
    `type ${name.text} = ${constraint?.getText() ?? SAMPLE};`
  );
  return `export declare namespace Samples_${declaration.name} { ${samples.join(" ")} }\n`;
}

/** Returns the statements that give a released name the current meaning. */
function aliasOf({ name, statements: [first] }: Declaration, current: Declaration): string {
  const [exported, isDefault] = /^export (default )?/.exec(first!.getText()) ?? [];
  return `import { Current_${current.name} as ${name} } from ${specifierOf(current.file)};\n` +
    (exported === undefined ? "" : `export { ${name} as ${isDefault ? "default" : name} };\n`);
}

function removal(node: Node): Edit[] {
  return [[node.getStart(), node.end, ""]];
}

/** Exports a statement under another name, and without its private members. */
function releasedCopy(statement: Node): Edit[] {
  const start = statement.getStart();
  const name = nameOf(statement)!;
  const [modifiers] = /^(?:export |default |declare )*/.exec(statement.getText())!;
  const members = (statement as { members?: readonly Node[] }).members ?? [];
  const hidden = members.filter((member) =>
    member.kind !== SyntaxKind.Constructor && /^(?:#|private |protected )/.test(member.getText())
  );
  return [
    [start, start + modifiers.length, "export declare "],
    [name.getStart(), name.getStart(), "Released_"],
    ...hidden.flatMap(removal),
    ...strictMethods(statement).filter(([at]) => !hidden.some(({ pos, end }) => pos < at && at <= end)),
  ];
}

/** Turns `send(a: A): B;` into `send: { (a: A): B; };`. The compiler lets the parameter of a method become narrower. */
function strictMethods(statement: Node): Edit[] {
  const methods = nodesIn(statement).filter((node) =>
    isMethodSignatureDeclaration(node) || isMethodDeclaration(node)
  );
  const headOf = ({ name, postfixToken }: (typeof methods)[number]): number => (postfixToken ?? name).end;
  const isOverload = (first: Node | undefined, next: Node | undefined): boolean =>
    first !== undefined && next?.pos === first.end && nameOf(first)!.getText() === nameOf(next)!.getText();
  return methods.flatMap((method): Edit[] => {
    const edits: Edit[] = [
      methods.some((other) => isOverload(other, method))
        ? [method.getStart(), headOf(method), ""]
        : [headOf(method), headOf(method), ": { "],
    ];
    if (!methods.some((other) => isOverload(method, other))) edits.push([method.end, method.end, " };"]);
    return edits;
  });
}

function edited(source: string, edits: readonly Edit[]): string {
  let text = "";
  let done = 0;
  for (const [start, end, replacement] of edits.toSorted(([a], [b]) => a - b)) {
    text += source.slice(done, start) + replacement;
    done = end;
  }
  return text + source.slice(done);
}
