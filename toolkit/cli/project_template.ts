/**
 * The files of a project that `muon new` creates.
 *
 * @module
 */

import { isNamespace } from "../command_line.ts";
import type { OwnPackage } from "./own_package.ts";
import { PROJECT_FILE } from "./project.ts";
import { VERSION } from "./version.ts";

/** Texts by the names of their files. */
type Files = Readonly<Record<string, string>>;

/** How a runtime installs a project and runs `muon` in it. */
export interface Template {
  readonly install: string;
  readonly muon: string;
  /** Returns the files that name the project's dependencies and scripts. */
  manifests(name: string, muon: OwnPackage): Files;
}

const ZOD = "^4.0.0";

/** The templates, by runtime. */
export const TEMPLATES: Readonly<Record<string, Template>> = {
  node: {
    install: "npm install",
    muon: "npx muon",
    manifests: (name, muon) => ({
      "package.json": json({
        // Node runs TypeScript, but no decorators.
        ...packageOf(name, muon, { tsx: "^4.23.0" }),
        scripts: { start: "tsx main.ts", test: "tsx --test main_test.ts" },
      }),
      ".npmrc":
        "# Copy muon into node_modules, where it finds the packages of this project.\ninstall-links=true\n",
    }),
  },
  bun: {
    install: "bun install",
    muon: "bunx --bun muon",
    manifests: (name, muon) => ({
      "package.json": json({
        ...packageOf(name, muon),
        scripts: {
          start: "bun main.ts",
          test: "bun test ./main_test.ts",
          // Bun does not build a folder that it installs.
          ...(muon.isClone ? { postinstall: "bun run --cwd node_modules/@muon/muon prepare" } : {}),
        },
      }),
    }),
  },
  deno: {
    install: "deno install",
    muon: "deno task muon",
    manifests: (_, { path, isClone }) => ({
      "deno.json": json({
        links: [path],
        imports: { ...(isClone ? {} : { "@muon/muon": `npm:@muon/muon@${VERSION}` }), zod: `npm:zod@${ZOD}` },
        nodeModulesDir: "auto",
        exclude: ["vendor"],
        tasks: {
          start: "deno run -A main.ts",
          test: "deno test -A main_test.ts",
          muon: `deno run -A ${isClone ? `--config deno.json "${path}/toolkit/cli/muon.ts"` : "@muon/muon"}`,
        },
      }),
    }),
  },
};

function packageOf(name: string, { path }: OwnPackage, more: Readonly<Record<string, string>> = {}): object {
  const dependencies = { "@muon/muon": `file:${path}`, ...more, zod: ZOD };
  return { name: name.toLowerCase(), version: "0.1.0", private: true, type: "module", dependencies };
}

function json(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

/** Returns the namespace of a project. The services `shop.orders` and `shop.users` share `shop`. */
function namespaceOf(name: string): string {
  const word = name.split(".", 1)[0]!.toLowerCase().replaceAll("_", "-");
  return [word, `app-${word}`].map((one) => one.slice(0, 32).replace(/-+$/, "")).find(isNamespace)!;
}

/** Returns a service of this name, its test, and the file with its namespace. */
export function sourcesOf(name: string): Files {
  const words = name.slice(name.lastIndexOf(".") + 1).split(/[-_]+/);
  const pascal = words.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join("");
  // Names that a class cannot have, or that the file imports.
  const type = /^\d|^(?:Service|Method|HelloRequest|HelloReply)$/.test(pascal) ? `The${pascal}` : pascal;
  const handler = /^\d|^Debug$/.test(pascal) ? `, handler: "The${pascal}"` : "";
  return {
    "main.ts": `import { createService, Method, Service } from "@muon/muon";
import { z } from "zod";
import project from "./${PROJECT_FILE}" with { type: "json" };

const HelloRequest = z.object({ name: z.string() });
const HelloReply = z.object({ greeting: z.string() });

@Service("${name}", { version: "0.1.0"${handler} })
export class ${type} {
  @Method({ input: HelloRequest, output: HelloReply, readOnly: true, description: "Greets by name" })
  hello({ name }: z.infer<typeof HelloRequest>) {
    return { greeting: \`Hello \${name}\` };
  }
}

if (import.meta.main) await createService({ namespace: project.namespace }).handle(${type}).run();
`,
    "main_test.ts": `import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";
import { ${type} } from "./main.ts";

test("hello greets by name", async () => {
  const memory = inMemory({ isolated: true });
  await using service = createService(memory).handle(${type});
  await service.start();
  await using mesh = await connect(memory);
  const client = mesh.client<${type}>("${name}");
  assert.deepEqual(await client.hello({ name: "John" }), { greeting: "Hello John" });
});
`,
    [PROJECT_FILE]: json({ namespace: namespaceOf(name) }),
  };
}
