/**
 * The source files of a project that `muon new` creates. Their text is formatted as `deno fmt` would format it.
 *
 * @module
 */

import { isNamespace } from "../../../runtime/base/system/namespace.ts";
import { PROJECT_FILE } from "../../../runtime/service/project_namespace.ts";

/** The contents of files, by file name. */
export type ProjectFiles = Readonly<Record<string, string>>;

/** The default line width of `deno fmt`. */
const LINE_WIDTH = 80;

/** Returns the text of a JSON file. */
export function jsonFileText(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

/** Formats a statement that has a list in braces: on one line if that fits, and otherwise with one line for each member. */
export function formatBracedList(
  leadingText: string,
  listItems: readonly string[],
  trailingText: string,
): string {
  const singleLineText = `${leadingText}{ ${listItems.join(", ")} }${trailingText}`;
  if (singleLineText.length <= LINE_WIDTH) return singleLineText;
  const indent = /^ */.exec(leadingText)![0];
  return `${leadingText}{\n${
    listItems.map((listItem) => `${indent}  ${listItem},\n`).join("")
  }${indent}}${trailingText}`;
}

/** Formats a statement that ends in a call with one argument: on one line if that fits, and otherwise on three lines. */
export function formatOneArgumentCall(calleeText: string, argument: string): string {
  const singleLineText = `${calleeText}(${argument});`;
  return singleLineText.length <= LINE_WIDTH ? singleLineText : `${calleeText}(\n    ${argument},\n  );`;
}

/** Derives a project's namespace from the name of its service. The services `shop.orders` and `shop.users` share `shop`. */
export function namespaceOf(serviceName: string): string {
  const firstSegment = serviceName.split(".", 1)[0]!.toLowerCase().replaceAll("_", "-");
  return [firstSegment, `app-${firstSegment}`].map((candidate) => candidate.slice(0, 32).replace(/-+$/, ""))
    .find(
      isNamespace,
    )!;
}

/** Returns the name of a service's class, and the source text of its option `handler` if the service needs that option. */
export function classNamesOf(
  serviceName: string,
): { readonly type: string; readonly handler: readonly string[] } {
  const nameWords = serviceName.slice(serviceName.lastIndexOf(".") + 1).split(/[-_]+/);
  const pascalCaseName = nameWords.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join("");
  // Prefix a name with `The` if it is not a valid class name, or if it clashes with another name in the generated file.
  const className = /^\d|^(?:Service|Method|HelloRequest|HelloReply)$/.test(pascalCaseName)
    ? `The${pascalCaseName}`
    : pascalCaseName;
  const handlerOptionSources = /^\d|^Debug$/.test(pascalCaseName) ? [`handler: "The${pascalCaseName}"`] : [];
  return { type: className, handler: handlerOptionSources };
}

/**
 * Returns the source files for a service of this name: the service, its test, its settings, its site, and `muon.json`.
 *
 * @param options `route`: whether the project is for the edge, where the method gets an `http` route.
 */
export function projectSourcesOf(
  serviceName: string,
  { route: isForEdge = false }: { readonly route?: boolean } = {},
): ProjectFiles {
  const { type: className, handler: handlerOptionSources } = classNamesOf(serviceName);
  const httpOptionSource = isForEdge ? '\n    http: "GET /hello/:name",' : "";
  // On the edge, the platform passes the variables to the entry file.
  const greetingSource = isForEdge ? '"Hello"' : "settings.GREETING";
  return {
    "main.ts": `import { Method, run, Service } from "@muon/muon";
import * as z from "zod";
import project from "./${PROJECT_FILE}" with { type: "json" };
${isForEdge ? "" : 'import { settings } from "./settings.ts";\n'}import web from "./web.ts";

const HelloRequest = z.object({ name: z.string() });
const HelloReply = z.object({ greeting: z.string() });

${
      formatBracedList(`@Service("${serviceName}", `, [
        'version: "0.1.0"',
        ...handlerOptionSources,
      ], ")")
    }
export class ${className} {
  constructor(readonly greeting = ${greetingSource}) {}

  @Method({
    input: HelloRequest,
    output: HelloReply,
    readOnly: true,
    description: "Greets by name",${httpOptionSource}
  })
  hello({ name }: z.infer<typeof HelloRequest>) {
    return { greeting: \`\${this.greeting} \${name}\` };
  }
}

// With --public_address 127.0.0.1:8080, this process serves the site itself.
if (import.meta.main) {
${formatBracedList(`  await run(${className}, `, ["namespace: project.namespace", "web"], ");")}
}
`,
    "main_test.ts": `import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";
import { ${className} } from "./main.ts";

test("hello greets by name", async () => {
  const memory = inMemory({ isolated: true });
  await using service = createService(memory);
  await service.handle(${className}).start();
  await using mesh = await connect(memory);
${formatOneArgumentCall(`  const client = mesh.client<${className}>`, `"${serviceName}"`)}
  const reply = await client.hello({ name: "John" });
  assert.deepEqual(reply, { greeting: "Hello John" });
});
`,
    ...!isForEdge && { "settings.ts": settingsSourceOf('GREETING: z.string().default("Hello")') },
    "web.ts": siteSourceOf(serviceName, { isForEdge, method: "hello" }),
    [PROJECT_FILE]: jsonFileText({ namespace: namespaceOf(serviceName), dev: { api_web: "web.ts" } }),
  };
}

/** Returns the text of `settings.ts`, with one variable. */
export function settingsSourceOf(variableSource: string): string {
  return `import process from "node:process";
import * as z from "zod";

// The variables of the environment, which never change while the service runs.
const Settings = z.object({
  ${variableSource},
  // MAIL_URL: z.url(),
});

// Tests and muon check use these values for the variables that are not set.
const examples: Partial<z.input<typeof Settings>> = {
  // MAIL_URL: "smtp://localhost",
};
const isTestOrCheck = process.argv.some((argument) =>
  /[._](test|spec)\\.ts$|^--describe/.test(argument)
);

const result = Settings.safeParse({
  ...isTestOrCheck ? examples : {},
  ...process.env,
});
if (!result.success) {
  const lines = result.error.issues.map(({ path, message }) =>
    \`\\n  - \${path.join(".")}: \${message}\`
  );
  throw new Error(\`Set these variables:\${lines.join("")}\`);
}

export const settings = result.data;
`;
}

/** Returns the text of `web.ts`, which makes one method of the service public. */
export function siteSourceOf(
  serviceName: string,
  { isForEdge, method: methodName }: { readonly isForEdge: boolean; readonly method: string },
): string {
  const sourceLines = [
    formatBracedList(
      "import ",
      ["defineWeb", ...isForEdge ? [] : ["docsPage"], "openApiDocument", "typedCalls"],
      ' from "@muon/muon/web";',
    ),
    "",
    "// What browsers and other clients from outside can reach. For middleware, add a Hono application as `app`.",
    "// A page calls a method with createClient of @muon/muon/browser. Give that client a contract, which tells it the routes:",
    `// createClient(contract("${serviceName}", { ${methodName}: {${
      isForEdge ? ' http: "GET /hello/:name" ' : ""
    }} }), { url: "/" })`,
    "export default defineWeb({",
    ...isForEdge ? [] : [
      "  // Your domains. Beyond this machine, the site starts only with this list. localhost needs no entry.",
      '  // hosts: ["shop.example"],',
      "  // Methods with an `http` route are public. Name further methods here.",
      `  expose: "${serviceName}.${methodName}",`,
    ],
    `  handlers: [typedCalls, openApiDocument${isForEdge ? "" : ", docsPage"}],`,
    "});",
  ];
  return `${sourceLines.join("\n")}\n`;
}
