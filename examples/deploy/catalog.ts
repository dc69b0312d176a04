// catalog.ts
import { type Context, type Input, Method, run, Service, type Throws } from "@muon/muon";
import { allowPublic, table } from "@muon/muon/os";
import * as z from "zod";
import { bookErrors } from "./errors.ts";
import project from "./muon.json" with { type: "json" };

const Book = z.object({ id: z.string(), title: z.string(), cents: z.int().min(1) });
const Id = Book.pick({ id: true });
const Reservation = z.object({ book: z.string(), order: z.string() });

const books = table("books", Book.extend({ order: z.string().nullable() }), { index: [["order", "cents"]] });

type CatalogContext = Context & Throws<typeof bookErrors>;

@Service("catalog", { version: "1.0.0", uses: [books], interceptors: [allowPublic] })
export class Catalog {
  @Method({ input: Book })
  async add(book: Input<typeof Book>, ctx: Context) {
    await ctx.use(books).update(book.id, (old) => ({ ...book, order: old?.order ?? null }));
  }

  @Method({ output: z.array(Book), http: "GET /books" })
  async list(_: void, ctx: Context): Promise<z.infer<typeof Book>[]> {
    const rows = ctx.use(books).find({ where: { order: null }, order: "cents", limit: 100 });
    return await Array.fromAsync(rows, (row) => row.value);
  }

  @Method({ input: Id, output: Book, errors: bookErrors, http: "GET /books/:id" })
  async get({ id }: Input<typeof Id>, ctx: CatalogContext): Promise<z.infer<typeof Book>> {
    const book = await ctx.use(books).get(id);
    if (book === undefined) throw ctx.error("NoBook", { book: id });
    return book;
  }

  @Method({ input: Reservation, errors: bookErrors, idempotent: true })
  async reserve({ book, order }: Input<typeof Reservation>, ctx: CatalogContext) {
    await ctx.use(books).update(book, (row) => {
      if (row === undefined) throw ctx.error("NoBook", { book });
      if (row.order !== null && row.order !== order) throw ctx.error("Taken");
      return { ...row, order };
    });
  }

  @Method({ input: Reservation, idempotent: true })
  async release({ book, order }: Input<typeof Reservation>, ctx: Context) {
    await ctx.use(books).update(book, (row) => row?.order === order ? { ...row, order: null } : row);
  }
}

if (import.meta.main) await run(Catalog, { namespace: project.namespace });
