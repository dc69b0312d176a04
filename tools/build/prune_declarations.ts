/**
 * Removes the declarations that no export of the package refers to. tsc writes a file for each source, with all that
 * the source exports to other sources.
 *
 * @module
 */

import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

/** A name in a file. `*` stands for all that the file exports. */
type Reference = readonly [file: string, name: string];

/** A top-level statement, with its comment. */
interface Statement {
  readonly text: string;
  /** The name that it declares, imports or exports. A statement without one stays if its file does. */
  readonly name: string | undefined;
  readonly exported: boolean;
  readonly uses: readonly Reference[];
}

const COMMENT = /\/\*(?:[^*]|\*(?!\/))*\*\//g;
/** tsc indents all lines of a statement but the first, those that close a bracket, and those of a list of exports. */
const STATEMENT = new RegExp(
  String
    .raw`(?:^${COMMENT.source}\n)*^(?:export (?:type )?\{(?:${COMMENT.source}|[^}/])*)?[a-z}].*\n(?:^[ }\])>].*\n)*`,
  "gm",
);
const DECLARATION =
  /^(?:export )?(?:declare )?(?:abstract )?(?:function|class|interface|type|const|namespace) ([\w$]+)/;
const LIST = /^(import|export) (type )?\{([^}]*)\}(?: from "(.*)")?;/;

/**
 * Keeps the statements that the entries reach, and deletes the files that have none.
 *
 * @param entries Declaration files, by their path in `folder`.
 */
export async function pruneDeclarations(folder: string, entries: readonly string[]): Promise<void> {
  const files = new Map<string, readonly Statement[]>();
  for (const name of await readdir(folder, { recursive: true })) {
    const file = join(folder, name);
    if (name.endsWith(".d.ts")) files.set(file, statementsOf(file, await readFile(file, "utf8")));
  }
  const kept = new Set<Statement>();
  const reached = new Set<string>();
  const open: Reference[] = entries.map((entry) => [join(folder, entry), "*"]);
  for (const [file, wanted] of open) {
    reached.add(file);
    for (const statement of files.get(file) ?? []) {
      const { name, exported, uses } = statement;
      const isWanted = name === wanted || name === undefined || (wanted === "*" && exported);
      if (!isWanted || kept.has(statement)) continue;
      kept.add(statement);
      open.push(...uses);
    }
  }
  for (const [file, statements] of files) {
    const text = statements.filter((statement) => kept.has(statement)).map(({ text }) => text).join("");
    // Without such a list, a declaration file exports all its names.
    await (reached.has(file)
      ? writeFile(file, `${text.replace(/^export \{\};\n/m, "")}export {};\n`)
      : rm(file));
  }
}

/** Splits a file into statements. A list of imports or exports becomes one statement for each name. */
function statementsOf(file: string, source: string): Statement[] {
  const fileOf = (path: string) => join(dirname(file), path.replace(/\.[jt]s$/, ".d.ts"));
  return [...source.replaceAll("\r\n", "\n").matchAll(STATEMENT)].flatMap(([text]): Statement[] => {
    const code = text.replaceAll(COMMENT, "").trimStart();
    const exported = code.startsWith("export ");
    const [, verb, type = "", list = "", path] = LIST.exec(code) ?? [];
    const items = list.replaceAll(/\s+/g, " ").split(",").map((item) => item.trim()).filter(Boolean);
    // A comment in a list, such as `@deprecated`, must stay with its name.
    if (items.length > 0 && (verb === "import" || code === text)) {
      return items.map((item) => {
        const [original, name = original] = item.replace(/^type /, "").split(" as ");
        const text = `${verb} ${type}{ ${item} }${path === undefined ? "" : ` from "${path}"`};\n`;
        return { text, name, exported, uses: [[path === undefined ? file : fileOf(path), original!]] };
      });
    }
    const uses = [
      ...[...code.matchAll(/[\w$]+/g)].map(([word]): Reference => [file, word]),
      ...[...code.matchAll(/(?:from |import[ (])"(\.[^"]*)"(?:\)\.([\w$]+))?/g)].flatMap((
        [, path, name = "*"],
      ) =>
        (items.length > 0 ? items.map((item) => item.replace(/^type | as .*/g, "")) : [name])
          .map((name): Reference => [fileOf(path!), name])
      ),
    ];
    const name = code.startsWith("export default ")
      ? "default"
      : (DECLARATION.exec(code) ?? /^import (?:type )?(?:\* as )?([\w$]+) from/.exec(code))?.[1];
    return [{ text, name, exported, uses }];
  });
}
