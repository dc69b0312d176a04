/**
 * Generates a project of many services with one library. Each method has zod schemas of its own, each third method calls
 * another service, and one more file for each service calls all its methods.
 *
 * @module
 */

/** How the services are written. `plain` has the same schemas and functions without a library. */
export type Library = "classes" | "contracts" | "trpc" | "orpc" | "plain";

/** The methods of a service; some have one more. */
export const METHODS_PER_SERVICE = 33;

/** What differs between the libraries. Services and methods are known by their numbers. */
interface Dialect {
  /** The imports of a file that creates clients. */
  readonly clientImports: string;
  /** Creates a client. In a handler, it is only used if `isContextual`. */
  client(service: number, caller: "mesh" | "ctx"): string;
  /** Whether handlers get their clients from their context. */
  readonly isContextual?: boolean;
  /** The beginning of a service's file, and of the service. */
  readonly imports: string;
  begin(service: number): string;
  method(method: number, parts: { readonly body: string; readonly calls: boolean }): string;
  end(service: number): string;
}

const MESH = `import { connect } from "@muon/muon";\nconst mesh = await connect();\n`;

const handler: Dialect["method"] = (m, { body, calls }) =>
  `  async m${m}(input: Input<typeof x.In${m}>${calls ? ", ctx: Context" : ""}) ${body}\n`;

const DIALECTS: Readonly<Record<Library, Dialect>> = {
  classes: {
    clientImports: MESH,
    client: (s, caller) => `${caller}.client<S${s}>("s${s}")`,
    isContextual: true,
    imports: `import { type Context, type Input, Method, Service } from "@muon/muon";\n`,
    begin: (s) => `@Service("s${s}")\nexport class S${s} {\n`,
    method: (m, parts) => `  @Method({ input: x.In${m}, output: x.Out${m} })\n${handler(m, parts)}`,
    end: () => "}\n",
  },
  contracts: {
    clientImports: MESH,
    client: (s, caller) => `${caller}.client(S${s})`,
    isContextual: true,
    imports: `import { type Context, type Input, Service } from "@muon/muon";\n`,
    begin: (s) => `import { S${s} } from "./contract.js";\n@Service(S${s})\nexport class Service${s} {\n`,
    method: handler,
    end: () => "}\n",
  },
  trpc: {
    clientImports: `import { createTRPCClient, httpLink } from "@trpc/client";\n`,
    client: (s) => `createTRPCClient<S${s}>({ links: [httpLink({ url: "/s${s}" })] })`,
    imports: `import { initTRPC } from "@trpc/server";\n`,
    begin: () => "const t = initTRPC.create();\nexport const router = t.router({\n",
    method: (m, { body }) =>
      `  m${m}: t.procedure.input(x.In${m}).output(x.Out${m}).query(async ({ input }) => ${body}),\n`,
    end: (s) => `});\nexport type S${s} = typeof router;\n`,
  },
  orpc: {
    clientImports: `import { createORPCClient } from "@orpc/client";
import { RPCLink } from "@orpc/client/fetch";
import type { RouterClient } from "@orpc/server";\n`,
    client: (s) => `createORPCClient<RouterClient<S${s}>>(new RPCLink({ url: "/s${s}" }))`,
    imports: `import { os } from "@orpc/server";\n`,
    begin: () => "export const router = {\n",
    method: (m, { body }) =>
      `  m${m}: os.input(x.In${m}).output(x.Out${m}).handler(async ({ input }) => ${body}),\n`,
    end: (s) => `};\nexport type S${s} = typeof router;\n`,
  },
  plain: {
    clientImports: "",
    client: (s) => `undefined as unknown as S${s}`,
    imports: `import type * as z from "zod";\n`,
    begin: (s) => `export class S${s} {\n`,
    method: (m, { body }) =>
      `  async m${m}(input: z.input<typeof x.In${m}>): Promise<z.output<typeof x.Out${m}>> ${body}\n`,
    end: () => "}\n",
  },
};

const COMPILER_OPTIONS = {
  target: "es2022",
  module: "nodenext",
  strict: true,
  skipLibCheck: true,
  noEmit: true,
  lib: ["esnext", "dom"],
  types: ["node"],
};

/** Returns the number of services in a project with so many methods. */
export function servicesFor(methods: number): number {
  return Math.max(1, Math.floor(methods / METHODS_PER_SERVICE));
}

/** Returns the texts of a project's files, by their paths. */
export function projectOf(library: Library, methods: number): ReadonlyMap<string, string> {
  const dialect = DIALECTS[library];
  const services = servicesFor(methods);
  const files = new Map([
    ["package.json", JSON.stringify({ type: "module" })],
    ["tsconfig.json", JSON.stringify({ compilerOptions: COMPILER_OPTIONS })],
  ]);
  let clients = dialect.clientImports;
  for (let s = 0; s < services; s++) {
    const length = Math.floor(methods / services) + (s < methods % services ? 1 : 0);
    const numbers = Array.from({ length }, (_, m) => m);
    files.set(`services/s${s}/schemas.ts`, schemasOf(s, numbers));
    files.set(`services/s${s}/service.ts`, serviceOf(library, s, numbers));
    if (library === "contracts") files.set(`services/s${s}/contract.ts`, contractOf(s, numbers));
    files.set(`app/use${s}.ts`, callerOf(library, s, numbers));
    clients += `${importOf(library, s, "../services")}export const c${s} = ${dialect.client(s, "mesh")};\n`;
  }
  return files.set("app/clients.ts", clients);
}

/** Returns a method of a client, up to the parenthesis of its call. */
export function memberOf(library: Library, client: string, method: number): string {
  return `${client}.m${method}${library === "trpc" ? ".query" : ""}`;
}

function importOf(library: Library, s: number, from: string): string {
  return library === "contracts"
    ? `import { S${s} } from "${from}/s${s}/contract.js";\n`
    : `import type { S${s} } from "${from}/s${s}/service.js";\n`;
}

function inputOf(s: number, m: number, key = "1"): string {
  return `{ id: "a", key${s}_${m}: ${key}, sort: "new" }`;
}

function schemasOf(s: number, methods: readonly number[]): string {
  const schemas = methods.map((m) =>
    `export const In${m} = z.object({
  id: z.string(), key${s}_${m}: z.number().int(), note: z.string().optional(), limit: z.number().default(20),
  sort: z.enum(["new", "old", "by${m}"]),
  filter: z.object({ tags: z.array(z.string()), since${m}: z.string().nullable() }).optional(),
});
export const Out${m} = z.object({
  id: z.string(), total${s}_${m}: z.number(), next: z.string().nullable(),
  rows: z.array(z.object({ sku: z.string(), count${m}: z.number(), isNew: z.boolean() })),
});\n`
  );
  return `import * as z from "zod";\n${schemas.join("")}`;
}

function contractOf(s: number, methods: readonly number[]): string {
  return `import { contract } from "@muon/muon";
import * as x from "./schemas.js";
export const S${s} = contract("s${s}", {
${methods.map((m) => `  m${m}: { input: x.In${m}, output: x.Out${m} },\n`).join("")}});\n`;
}

/** Service 29 calls service 9, which calls 3, and so on. */
function serviceOf(library: Library, s: number, methods: readonly number[]): string {
  const dialect = DIALECTS[library];
  const other = Math.floor(s / 3);
  let text = `${dialect.imports}import * as x from "./schemas.js";\n`;
  if (s > 0) text += importOf(library, other, "..");
  if (s > 0 && !dialect.isContextual) {
    text += `${dialect.clientImports}const other = ${dialect.client(other, "ctx")};\n`;
  }
  const client = dialect.isContextual ? dialect.client(other, "ctx") : "other";
  text += dialect.begin(s);
  for (const m of methods) {
    const calls = s > 0 && m % 3 === 0;
    const called = (m + 1) % METHODS_PER_SERVICE;
    const total = calls
      ? `(await ${memberOf(library, client, called)}(${inputOf(other, called)})).total${other}_${called}`
      : `input.key${s}_${m}`;
    const body = `{
    const total = ${total};
    const isNew = input.sort === "new";
    return { id: input.id, total${s}_${m}: total, next: input.note ?? null, rows: [{ sku: "a", count${m}: 1, isNew }] };
  }`;
    text += dialect.method(m, { body, calls });
  }
  return text + dialect.end(s);
}

/** The two mistakes show that neither inputs nor outputs are `any`. */
function callerOf(library: Library, s: number, methods: readonly number[]): string {
  const call = (m: number, key?: string) => `await ${memberOf(library, `c${s}`, m)}(${inputOf(s, m, key)})`;
  const expectError = "// @ts-expect-error";
  return `import { c${s} } from "./clients.js";
${methods.map((m) => `export const r${m}: number = (${call(m)}).total${s}_${m};\n`).join("")}${expectError}
${call(0, "true")};
${expectError}
(${call(0)}).nothing;\n`;
}
