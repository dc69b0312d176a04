/**
 * The methods of the site. Each call is noted in the journal.
 *
 * @module
 */

import { tryGetContext } from "hono/context-storage";
import * as z from "zod";
import { type Context, Method, MuonError, Service } from "../../../../mod.ts";
import { clientAddressOf } from "../../../../web/site/mod.ts";
import { journal } from "./journal.ts";

const Any = z.unknown();
const Status = z.object({ status: z.number() });
const Bytes = z.instanceof(Uint8Array);
const Payload = z.object({ payload: Bytes });
const File = z.object({ data: Bytes, type: z.string(), name: z.string() });
const Id = z.object({ id: z.string() });
const Search = Id.extend({ q: z.string().optional(), tags: z.array(z.string()).optional() });
const Order = z.object({ sku: z.string(), count: z.number().optional(), due: z.date().optional() });
const Change = Order.extend(Id.shape);
const User = z.object({ id: z.number() });
const Photo = z.object({ sku: z.string(), photo: File });
const Size = z.object({ size: z.number(), declared: z.boolean().optional() });

/** The timeout of the methods that wait for the client, in ms. */
const NEVER = 3_600_000;

function bytesOf(size: number): Uint8Array<ArrayBuffer> {
  return new Uint8Array(size).map((_, at) => at % 251);
}

function note(ctx: Context, event: string, facts?: Record<string, unknown>): void {
  journal.note(ctx.metadata.get("x-tag"), `method ${event}`, facts);
}

/** Notes a call, and returns its input. */
function called<T>(name: string, input: T, ctx: Context): T {
  note(ctx, name, {
    input,
    metadata: [...ctx.metadata].sort(),
    peer: ctx.peer,
    client: clientAddressOf(ctx),
    variables: tryGetContext()?.var,
  });
  return input;
}

async function untilAborted(ctx: Context): Promise<void> {
  using _ = journal.working();
  await journal.abortOf(ctx.signal);
  note(ctx, "aborted", { status: ctx.signal.reason?.status });
}

/** Returns the class of the service `shop`. */
export function shopOf(edition: 2027 | undefined): new () => object {
  @Service("shop", { edition })
  class Shop {
    @Method({ input: Search, output: Any, http: "GET /orders/:id" })
    find(input: z.infer<typeof Search>, ctx: Context) {
      return called("find", input, ctx);
    }

    @Method({ input: Any, output: Any, http: "GET /orders/latest" })
    latest(input: unknown, ctx: Context) {
      called("latest", input, ctx);
      ctx.setHeader({ "cache-control": "public, max-age=60", etag: '"v1"' });
      return { text: "grüner Tee ☕ ".repeat(400) };
    }

    @Method({ input: Order, output: Any, http: "POST /orders", httpStatus: 201 })
    place(input: z.infer<typeof Order>, ctx: Context) {
      ctx.setHeader({ location: "/orders/7", "set-cookie": "cart=; Max-Age=0", vary: "accept-language" });
      return called("place", input, ctx);
    }

    @Method({ input: Change, output: Any, http: "PUT /orders/:id" })
    change(input: z.infer<typeof Change>, ctx: Context) {
      return called("change", input, ctx);
    }

    @Method({ input: Id, http: "DELETE /orders/:id" })
    remove(input: z.infer<typeof Id>, ctx: Context) {
      called("remove", input, ctx);
    }

    @Method({ input: User, output: Any, http: "GET /users/:id" })
    user(input: z.infer<typeof User>, ctx: Context) {
      return called("user", input, ctx);
    }

    @Method({ input: Any, output: Any, http: "GET /admin/report" })
    report(input: unknown, ctx: Context) {
      return ["report", called("report", input, ctx)];
    }

    @Method({ input: Any, output: Any })
    echo(input: unknown, ctx: Context) {
      return called("echo", input, ctx);
    }

    @Method({ input: Status, output: Any, http: "GET /status/:status" })
    status(input: z.infer<typeof Status>, ctx: Context) {
      ctx.setHttpStatus(called("status", input, ctx).status);
      ctx.setHeader({ location: "/orders/7", "x-early": "method" });
      return "status";
    }

    @Method({ input: Id, http: "GET /fail/:id" })
    fail(input: z.infer<typeof Id>, ctx: Context) {
      const { id } = called("fail", input, ctx);
      ctx.setHeader({ "x-failed": id });
      throw id === "bug" ? new RangeError("a bug") : new MuonError(id as MuonError["status"], "épuisé");
    }

    @Method({ input: Payload, output: Any, http: "POST /webhook", body: "payload" })
    webhook(input: z.infer<typeof Payload>, ctx: Context) {
      return called("webhook", input, ctx).payload.length;
    }

    @Method({ input: Photo, http: "POST /photos" })
    addPhoto(input: z.infer<typeof Photo>, ctx: Context) {
      called("addPhoto", input, ctx);
    }

    @Method({ input: Size, output: File, http: "GET /files/:size", download: true })
    file(input: z.infer<typeof Size>, ctx: Context) {
      ctx.setHeader({ etag: '"v1"' });
      return { data: bytesOf(called("file", input, ctx).size), type: "text/html", name: "thé.html" };
    }

    @Method({ input: Size, output: Bytes, http: "GET /exports/:size", download: true })
    async *export(input: z.infer<typeof Size>, ctx: Context) {
      const { size, declared } = called("export", input, ctx);
      if (declared) ctx.setHeader({ "content-length": String(3 * size) });
      for (let part = 0; part < 3; part++) yield bytesOf(size);
    }

    @Method({ input: Id, output: Any, http: "GET /feeds/:id" })
    async *feed(input: z.infer<typeof Id>, ctx: Context) {
      const { id } = called("feed", input, ctx);
      if (id === "empty") return;
      if (id === "refused") throw new MuonError("not_found", "no such feed");
      yield "first";
      if (id === "paused") await journal.pause();
      if (id === "broken") throw new MuonError("aborted", "the feed broke");
      yield "dernière";
    }

    @Method({ input: Any, output: Any, http: "GET /live" })
    async *live(input: unknown, ctx: Context) {
      called("live", input, ctx);
      const aborted = untilAborted(ctx);
      yield "first";
      await aborted;
    }

    @Method({ input: Id, output: Any, kind: "bidi", http: "POST /chat" })
    async *chat(lines: AsyncIterable<z.infer<typeof Id>>, ctx: Context) {
      for await (const line of lines) yield called("chat", line, ctx);
    }

    @Method({ input: Any, output: Any, http: "GET /paused", timeout: NEVER })
    async paused(input: unknown, ctx: Context) {
      called("paused", input, ctx);
      await journal.pause();
      return "resumed";
    }

    @Method({ input: Any, http: "GET /wait", timeout: NEVER })
    wait(input: unknown, ctx: Context) {
      called("wait", input, ctx);
      return untilAborted(ctx);
    }

    @Method({ input: Any, http: "POST /wait", timeout: NEVER })
    waitAfterBody(input: unknown, ctx: Context) {
      called("waitAfterBody", input, ctx);
      return untilAborted(ctx);
    }
  }
  return Shop;
}
