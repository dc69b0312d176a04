import { type Context, Method, Service } from "@muon/muon";
import { accountOf, allow, allowPublic, sessions, setTokenCookie } from "@muon/muon/os";
import * as z from "zod";

@Service("login")
export class Login {
  /** Believes any name. Replace this method with your own check. */
  @Method({
    input: z.object({ name: z.string().min(1).max(40) }),
    http: "POST /login",
    interceptors: [allowPublic],
  })
  async enter({ name }: { name: string }, ctx: Context) {
    setTokenCookie(ctx, await ctx.use(sessions).start({ id: name }, { ttl: 8 * 3_600_000 }));
  }

  @Method({ output: z.string(), http: "GET /me", interceptors: [allow("*")] })
  me(_: void, ctx: Context) {
    return accountOf(ctx)!.id;
  }
}
