/**
 * Generates the applications of `app_start`. Each method has its own route and schemas, and reads a row from SQLite.
 *
 * @module
 */

/** A route of each application, and its response while the table is empty. */
export const FIRST_ROUTE = { path: "/r0/x", response: `{"id":"x","a0":1,"tags":[]}` } as const;

const METHODS_PER_SERVICE = 20;

/**
 * Returns the TypeScript of the application `muon` or `hono`. Its argument is its port. Once its start is
 * complete, it writes a line to stdout.
 */
export function siteSource(app: string, methods: number): string {
  const numbers = Array.from({ length: methods }, (_, n) => n);
  const schemas = numbers.map((n) => `
    const Input${n} = z.object({ id: z.string(), q${n}: z.string().optional() });
    const Output${n} = z.object({
      id: z.string(),
      a${n}: z.number(),
      tags: z.array(z.string()),
      user: z.object({ name: z.string(), role: z.enum(["a", "b"]) }).optional(),
    });`);
  return `import * as z from "zod";${schemas.join("")}${
    app === "muon" ? withMuon(numbers) : withHono(numbers)
  }`;
}

function withMuon(numbers: readonly number[]): string {
  const method = (n: number): string => `
    @Method({ input: Input${n}, output: Output${n}, http: "GET /r${n}/:id" })
    async m${n}({ id }, ctx) {
      return await ctx.use(rows).get(id) ?? { id, a${n}: 1, tags: [] };
    }`;
  const services = Map.groupBy(numbers, (n) => Math.floor(n / METHODS_PER_SERVICE));
  const classes = Array.from(services, ([n, own]) => `
    @Service("s${n}", { uses: [rows] })
    class Service${n} {${own.map(method).join("")}}
    service.handle(Service${n});`);
  return `
    import { createService, Method, Service } from "@muon/muon";
    import { table } from "@muon/muon/os";
    import { defineWeb } from "@muon/muon/web";
    const rows = table("rows", Output0);
    const publicAddress = "127.0.0.1:" + process.argv[2];
    const service = createService({ web: defineWeb({ server: "native" }), publicAddress });
    ${classes.join("")}
    await service.start();
    console.log("started");`;
}

function withHono(numbers: readonly number[]): string {
  const routes = numbers.map((n) => `
    app.get("/r${n}/:id", (c) => {
      const { id } = Input${n}.parse(c.req.param());
      return c.json(Output${n}.parse(row.get(id) ?? { id, a${n}: 1, tags: [] }));
    });`);
  return `
    import { Hono } from "hono";
    import { DatabaseSync } from "node:sqlite";
    const db = new DatabaseSync(import.meta.dirname + "/rows.db");
    db.exec("create table if not exists rows (id text primary key)");
    const row = db.prepare("select * from rows where id = ?");
    const app = new Hono();
    ${routes.join("")}
    const where = { hostname: "127.0.0.1", port: Number(process.argv[2]) };
    if ("Bun" in globalThis) Bun.serve({ ...where, fetch: app.fetch });
    else Deno.serve({ ...where, onListen() {} }, app.fetch);
    console.log("started");`;
}
