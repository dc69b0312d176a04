// Notes in a Durable Object, behind a login. The key is a secret of the Worker, and no token can be revoked.
import { Hono } from "hono";
import { importJWK, jwtVerify, SignJWT } from "jose";
import { Note, NoteId } from "./schemas.ts";

interface Bindings {
  readonly PRIVATE_KEY: string;
  readonly PUBLIC_KEY: string;
  readonly MUON: { getByName(name: string): { fetch: typeof fetch } };
}

interface Sql {
  exec(statement: string, ...values: string[]): { one(): { readonly value: string } };
}

/** Has the name of muon's class, so that both Workers have the same configuration. */
export class MuonObject {
  readonly #sql: Sql;

  constructor({ storage }: { readonly storage: { readonly sql: Sql } }) {
    this.#sql = storage.sql;
    this.#sql.exec("CREATE TABLE IF NOT EXISTS notes (id TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID");
  }

  async fetch(request: Request): Promise<Response> {
    if (request.method === "GET") {
      return new Response(this.#sql.exec("SELECT value FROM notes WHERE id = ?", request.url).one().value);
    }
    this.#sql.exec("INSERT OR REPLACE INTO notes VALUES (?, ?)", request.url, await request.text());
    return new Response(null, { status: 204 });
  }
}

let publicKey: Awaited<ReturnType<typeof importJWK>> | undefined;

export default new Hono<{ Bindings: Bindings }>()
  .post("/login", async (c) => {
    const token = new SignJWT({ sub: "ada", scope: "notes" }).setProtectedHeader({ alg: "EdDSA" });
    const key = await importJWK(JSON.parse(c.env.PRIVATE_KEY), "EdDSA");
    return c.json(await token.setExpirationTime("1h").sign(key));
  })
  .use("/notes/*", async (c, next) => {
    publicKey ??= await importJWK(JSON.parse(c.env.PUBLIC_KEY), "EdDSA");
    const { payload } = await jwtVerify(c.req.header("authorization")!.slice("Bearer ".length), publicKey);
    return payload.scope === "notes" ? await next() : c.body(null, 403);
  })
  .get("/notes/:id", async (c) => {
    const { id } = NoteId.parse(c.req.param());
    const stored = await c.env.MUON.getByName("main").fetch(`http://notes/${id}`);
    return c.json(Note.parse(await stored.json()));
  })
  .put("/notes/:id", async (c) => {
    const note = Note.parse({ ...await c.req.json<object>(), ...c.req.param() });
    const body = JSON.stringify(note);
    await c.env.MUON.getByName("main").fetch(`http://notes/${note.id}`, { method: "PUT", body });
    return c.json(Note.parse(note));
  });
