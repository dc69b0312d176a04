import { type Context, Method, Service } from "@muon/muon";
import {
  accountOf,
  allow,
  allowPublic,
  clearTokenCookie,
  sessions,
  setTokenCookie,
  tokenOf,
} from "@muon/muon/os";
import * as z from "zod";
import { Name } from "./inputs.ts";

@Service("login")
export class Login {
  /** Believes any name. Replace this method with your own check. */
  @Method({ input: z.object({ name: Name }), http: "POST /login", interceptors: [allowPublic] })
  async enter({ name }: { name: string }, ctx: Context) {
    // Otherwise the sockets of other tabs would go on as the previous user.
    await ctx.use(sessions).end(tokenOf(ctx));
    setTokenCookie(ctx, await ctx.use(sessions).start({ id: name }, { ttl: 8 * 3_600_000 }));
  }

  /** Also ends the streams of the session. */
  @Method({ http: "POST /logout", interceptors: [allowPublic] })
  async leave(_: void, ctx: Context) {
    await ctx.use(sessions).end(tokenOf(ctx));
    clearTokenCookie(ctx);
  }

  @Method({ output: z.string(), http: "GET /me", interceptors: [allow("*")] })
  me(_: void, ctx: Context) {
    return accountOf(ctx)!.id;
  }
}
