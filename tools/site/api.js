/**
 * Writes the API reference as Markdown, from the doc comments of the package's exports. Runs on Node. Its arguments are
 * the root of the project, and the folder to write.
 *
 * @module
 */

import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { Application, Comment, Converter, PageEvent, ReflectionKind } from "typedoc";
import ts from "typescript";

/** The module of the types that an entry point has in its signatures, and does not export. */
const SUPPORTING = "supporting types";
const INTRODUCTION = `# API reference

These pages are generated from the doc comments of the source. Most applications import only from
\`@muon/muon\`, \`@muon/muon/os\` and \`@muon/muon/testing\`. An interface under "${SUPPORTING}" is part of a
signature, and its page says from where you can import it, if at all.`;

const [root, out] = process.argv.slice(2);
const navigationJson = join(out, "navigation.json");

const app = await Application.bootstrapWithPlugins({
  plugin: ["typedoc-plugin-markdown", "typedoc-plugin-missing-exports"],
  name: "API reference",
  out,
  readme: "none",
  internalModule: SUPPORTING,
  excludeExternals: true,
  disableSources: true,
  jsDocCompatibility: { defaultTag: false },
  preservedTypeAnnotationTags: ["@default", "@throws"],
  useFirstParagraphOfCommentAsSummary: true,
  sortEntryPoints: false,
  alwaysCreateEntryPointModule: true,
  groupOrder: ["Functions", "Variables", "Classes", "Constructors", "Properties", "*", "Modules"],
  navigation: { includeGroups: true, includeFolders: false },
  // The rest is for the Markdown plugin.
  navigationJson,
  entryFileName: "index",
  mergeReadme: true,
  excludeScopesInPaths: true,
  hidePageHeader: true,
  useCodeBlocks: true,
  expandObjects: true,
  parametersFormat: "table",
  indexFormat: "table",
}, []);
// The site would show HTML as text.
app.renderer.on(
  PageEvent.END,
  (page) => page.contents = page.contents.replaceAll(/<a id="[^"]*"><\/a> ?/g, ""),
);
const entries = entryPoints();
app.converter.on(Converter.EVENT_RESOLVE_BEGIN, (context) => {
  removeHelperTypes(context.project);
  showImports(context);
});

// The types of these entry points appear beside the signatures that have them.
const project = app.converter.convert(entries.filter(({ path }) => !path.startsWith("./inferred")));
project.readme = [{ kind: "text", text: INTRODUCTION }];
for (const reflection of Object.values(project.reflections)) {
  if (reflection.comment !== undefined) completeComment(reflection);
}
// With `sortEntryPoints` off, TypeDoc does not sort what contains a module.
for (const { children } of project.children.flatMap((module) => module.groups ?? [])) {
  children.sort((a, b) => a.name.localeCompare(b.name, "en"));
}
await app.generateOutputs(project);
const modules = JSON.parse(await readFile(navigationJson, "utf8"));
await writeFile(join(out, "sidebar.json"), JSON.stringify(sidebarsOf(modules)));
process.exit(app.logger.hasErrors() ? 1 : 0);

/** Returns the exports of `deno.json`. */
function entryPoints() {
  const read = (file) => ts.readConfigFile(join(root, file), ts.sys.readFile).config;
  const { name, exports } = read("deno.json");
  const { options } = ts.convertCompilerOptionsFromJson(read("tsconfig.json").compilerOptions, root);
  const program = ts.createProgram(Object.values(exports).map((file) => join(root, file)), options);
  return Object.entries(exports).map(([path, file]) => ({
    path,
    displayName: name + path.slice(1),
    program,
    sourceFile: program.getSourceFile(join(root, file)),
  }));
}

function supportingModules(project) {
  return project.getReflectionsByKind(ReflectionKind.Module).filter(({ name }) => name === SUPPORTING);
}

/** Of the supporting types, only interfaces tell a user something, such as the options of `@Method`. */
function removeHelperTypes(project) {
  for (const module of supportingModules(project)) {
    const helpers = module.children.filter((child) => !child.kindOf(ReflectionKind.Interface));
    for (const helper of helpers) project.removeReflection(helper);
    if (!module.children?.length) project.removeReflection(module);
  }
}

/** Adds to the comment of each supporting type how to import it. */
function showImports(context) {
  const all = entries.flatMap(exportsOf);
  for (const module of supportingModules(context.project)) {
    const { path } = entries.find(({ displayName }) => displayName === module.parent.name);
    const companion = `./inferred${path.slice(1)}`;
    for (const type of module.children) {
      const found = all.filter(({ symbol }) => symbol === context.getSymbolFromReflection(type));
      const best = found.find(({ entry }) => entry.path === companion) ?? found[0];
      const note = best === undefined ? { kind: "text", text: "No entry point exports this type." } : {
        kind: "code",
        text: `\`\`\`ts\nimport type { ${best.name} } from "${best.entry.displayName}";\n\`\`\``,
      };
      type.comment ??= new Comment();
      type.comment.summary.push({ kind: "text", text: "\n\n" }, note);
    }
  }
}

/** Returns the names that an entry point exports, each with the symbol of its declaration. */
function exportsOf(entry) {
  const checker = entry.program.getTypeChecker();
  return checker.getExportsOfModule(checker.getSymbolAtLocation(entry.sourceFile)).map((exported) => ({
    entry,
    name: exported.name,
    symbol: exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported,
  }));
}

/** Shows a default as a line instead of a section, and links a `typeof` to the function that has the parameters. */
function completeComment({ comment, type }) {
  comment.blockTags.forEach(showBraces);
  const byDefault = comment.getTag("@default");
  if (byDefault !== undefined) {
    comment.summary.push({ kind: "text", text: "\n\n**Default:** " }, ...byDefault.content);
    comment.removeTags("@default");
  }
  const target = type?.type === "query" ? type.queryType.reflection : undefined;
  if (target?.kindOf(ReflectionKind.Function)) {
    const link = { kind: "inline-tag", tag: "@link", text: "The parameters", target };
    comment.summary.push({ kind: "text", text: "\n\n" }, link, {
      kind: "text",
      text: " are on another page.",
    });
  }
}

/** TypeDoc takes the braces of `@default {64}` and `@throws {TypeError}` for a type, which it does not show. */
function showBraces({ tag, typeAnnotation, content }) {
  if (typeAnnotation === undefined) return;
  const text = typeAnnotation.slice(1, -1).replaceAll(
    /\{@link (.+?)\}/g,
    "`$1`",
  ).replaceAll(/\s+(?:\* )?/g, " ");
  content.unshift({ kind: "text", text: tag === "@throws" ? `\`${text}\`: ` : `${text} ` });
}

/** Each entry point has a sidebar of its own, because a page contains all links of its sidebar. */
function sidebarsOf(modules) {
  const linkOf = ({ title, path }) => ({ text: title, link: `/api/${path}` });
  const sidebars = { "/api/": [{ text: "Entry points", items: modules.map(linkOf) }] };
  for (const module of modules) {
    const kinds = (module.children ?? []).map(({ title, children }) => ({
      text: title,
      collapsed: false,
      items: children.map(linkOf),
    }));
    sidebars[`/api/${module.path.replace(/index\.md$/, "")}`] = [{
      items: [{ text: "All entry points", link: "/api/" }, linkOf(module)],
    }, ...kinds];
  }
  return sidebars;
}
