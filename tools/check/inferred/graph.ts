/**
 * The top-level declarations that the exports of a package lead to, and which of them refers to which.
 *
 * @module
 */

import { relative } from "node:path";
import {
  isIdentifier,
  isVariableDeclaration,
  isVariableStatement,
  type Node,
  SyntaxKind,
} from "typescript/ast";
import { type Project, type Symbol as Declared, SymbolFlags } from "typescript/sync";
import type { Entries } from "../../releases.ts";

/** All that a file declares under one name. */
export interface Declaration {
  readonly name: string;
  readonly file: string;
  readonly flags: SymbolFlags;
  /** There are several for a function with overloads, and for a type and a value of the same name. */
  readonly statements: readonly Node[];
  /** The declarations that the statements name, in their order. */
  readonly uses: Use[];
}

/** A place where one declaration names another. */
export interface Use {
  readonly used: Declaration;
  /** Whether the place is in a parameter. A parameter of a parameter is an output again. */
  readonly isInput: boolean;
  /** Whether the place is in a constructor. */
  readonly isInConstructor: boolean;
}

/** The declarations of a package. */
export interface Graph {
  /** The exports, by names such as `muon/os Query`. */
  readonly exports: ReadonlyMap<string, Declaration>;
}

/** Reads the declarations in a folder, from its entries on. */
export function readGraph(
  project: Project,
  { folder, entries }: { readonly folder: string; readonly entries: Entries },
): Graph {
  const { checker, program } = project;
  const found = new Map<Declared, Declaration | undefined>();

  function declarationOf(named: Declared): Declaration | undefined {
    if (found.has(named)) return found.get(named);
    if (named.flags & SymbolFlags.Alias) {
      return found.set(named, declarationOf(checker.getAliasedSymbol(named))).get(named);
    }
    const nodes = named.declarations
      .filter(({ path }) => !relative(folder.toLowerCase(), path.toLowerCase()).startsWith(".."))
      .map((handle) => handle.resolve(project)!);
    const statements = nodes.map((node) => isVariableDeclaration(node) ? node.parent.parent : node)
      .filter(({ parent }) => parent?.kind === SyntaxKind.SourceFile);
    const name = statements.length > 0 ? nameOf(nodes[0]!) : undefined;
    if (name === undefined) return undefined;
    const declaration: Declaration = {
      name: name.getText(),
      file: name.getSourceFile().fileName,
      flags: named.flags,
      statements,
      uses: [],
    };
    found.set(named, declaration);
    const references = statements.flatMap(nodesIn).filter((node) =>
      isIdentifier(node) && nameOf(node.parent) !== node
    );
    for (const [at, symbol] of checker.getSymbolAtLocation(references).entries()) {
      const used = symbol && declarationOf(symbol);
      if (used !== undefined) {
        declaration.uses.push({
          used,
          isInput: isInput(references[at]!),
          isInConstructor: isInConstructor(references[at]!),
        });
      }
    }
    return declaration;
  }

  const exports = new Map<string, Declaration>();
  for (const [path, file] of entries) {
    for (
      const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!)
    ) {
      // What the package only passes on from a library has no declaration here.
      const declaration = declarationOf(symbol);
      if (declaration !== undefined) exports.set(`${path} ${symbol.name}`, declaration);
    }
  }
  return { exports };
}

function isInput({ parent }: Node): boolean {
  if (parent.kind === SyntaxKind.SourceFile) return false;
  return isInput(parent) !== (parent.kind === SyntaxKind.Parameter);
}

function isInConstructor({ kind, parent }: Node): boolean {
  return kind === SyntaxKind.Constructor || kind !== SyntaxKind.SourceFile && isInConstructor(parent);
}

/** Returns a node and all nodes within it, in the order of the text. */
function nodesIn(node: Node): Node[] {
  const all = [node];
  node.forEachChild((child) => void all.push(...nodesIn(child)));
  return all;
}

/** Returns the name that a node declares. In `[KEY]: string` and `a.b`, the names are references. */
function nameOf(node: Node): Node | undefined {
  const named = isVariableStatement(node) ? node.declarationList.declarations[0]! : node;
  return node.kind === SyntaxKind.PropertyAccessExpression ? undefined : (named as { name?: Node }).name;
}
