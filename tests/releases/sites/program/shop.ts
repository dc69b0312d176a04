/**
 * The methods of the site. Each call is noted in the journal.
 *
 * @module
 */

import { tryGetContext } from "hono/context-storage";
import * as z from "zod";
import { type Context, Method, MuonError, Service } from "../../../../mod.ts";
import { clientAddressOf } from "../../../../toolkit/gateway/site/mod.ts";
import { journal } from "./journal.ts";

const Bytes = z.instanceof(Uint8Array);
const File = z.object({ data: Bytes, type: z.string(), name: z.string() });
const Id = z.object({ id: z.string() });
const Search = Id.extend({ q: z.string().optional(), tags: z.array(z.string()).optional() });
const Order = z.object({ sku: z.string(), count: z.number().optional(), due: z.date().optional() });
const Size = z.object({ size: z.number(), declared: z.boolean().optional() });

function bytesOf(size: number): Uint8Array {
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
    @Method({ input: Search, http: "GET /orders/:id" })
    find(input, ctx: Context) {
      return called("find", input, ctx);
    }

    @Method({ http: "GET /orders/latest" })
    latest(input, ctx: Context) {
      called("latest", input, ctx);
      ctx.setHeader({ "cache-control": "public, max-age=60", etag: '"v1"' });
      return { text: "grüner Tee ☕ ".repeat(400) };
    }

    @Method({ input: Order, http: "POST /orders", httpStatus: 201 })
    place(input, ctx: Context) {
      ctx.setHeader({ location: "/orders/7", "set-cookie": "cart=; Max-Age=0", vary: "accept-language" });
      return called("place", input, ctx);
    }

    @Method({ input: Order.extend(Id.shape), http: "PUT /orders/:id" })
    change(input, ctx: Context) {
      return called("change", input, ctx);
    }

    @Method({ input: Id, http: "DELETE /orders/:id" })
    remove(input, ctx: Context) {
      called("remove", input, ctx);
    }

    @Method({ input: z.object({ id: z.number() }), http: "GET /users/:id" })
    user(input, ctx: Context) {
      return called("user", input, ctx);
    }

    @Method({ http: "GET /admin/report" })
    report(input, ctx: Context) {
      return ["report", called("report", input, ctx)];
    }

    @Method()
    echo(input, ctx: Context) {
      return called("echo", input, ctx);
    }

    @Method({ input: z.object({ status: z.number() }), http: "GET /status/:status" })
    status(input, ctx: Context) {
      ctx.setHttpStatus(called("status", input, ctx).status);
      ctx.setHeader({ location: "/orders/7", "x-early": "method" });
      return "status";
    }

    @Method({ input: Id, http: "GET /fail/:id" })
    fail(input, ctx: Context) {
      const { id } = called("fail", input, ctx);
      ctx.setHeader({ "x-failed": id });
      throw id === "bug" ? new RangeError("a bug") : new MuonError(id, "épuisé");
    }

    @Method({ input: z.object({ payload: Bytes }), http: "POST /webhook", body: "payload" })
    webhook(input, ctx: Context) {
      return called("webhook", input, ctx).payload.length;
    }

    @Method({ input: z.object({ sku: z.string(), photo: File }), http: "POST /photos" })
    addPhoto(input, ctx: Context) {
      called("addPhoto", input, ctx);
    }

    @Method({ input: Size, output: File, http: "GET /files/:size", download: true })
    file(input, ctx: Context) {
      ctx.setHeader({ etag: '"v1"' });
      return { data: bytesOf(called("file", input, ctx).size), type: "text/html", name: "thé.html" };
    }

    @Method({ input: Size, output: Bytes, http: "GET /exports/:size", download: true })
    async *export(input, ctx: Context) {
      const { size, declared } = called("export", input, ctx);
      if (declared) ctx.setHeader({ "content-length": String(3 * size) });
      for (let part = 0; part < 3; part++) yield bytesOf(size);
    }

    @Method({ input: Id, http: "GET /feeds/:id" })
    async *feed(input, ctx: Context) {
      const { id } = called("feed", input, ctx);
      if (id === "empty") return;
      if (id === "refused") throw new MuonError("not_found", "no such feed");
      yield "first";
      if (id === "paused") await journal.pause();
      if (id === "broken") throw new MuonError("aborted", "the feed broke");
      yield "dernière";
    }

    @Method({ http: "GET /live" })
    async *live(input, ctx: Context) {
      called("live", input, ctx);
      const aborted = untilAborted(ctx);
      yield "first";
      await aborted;
    }

    @Method({ http: "GET /paused" })
    async paused(input, ctx: Context) {
      called("paused", input, ctx);
      await journal.pause();
      return "resumed";
    }

    @Method({ http: "GET /wait" })
    wait(input, ctx: Context) {
      called("wait", input, ctx);
      return untilAborted(ctx);
    }

    @Method({ http: "POST /wait" })
    waitAfterBody(input, ctx: Context) {
      called("waitAfterBody", input, ctx);
      return untilAborted(ctx);
    }
  }
  return Shop;
}
