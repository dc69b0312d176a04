import { Buffer } from "node:buffer";
import { randomUUID, scrypt, timingSafeEqual } from "node:crypto";
import { promisify } from "node:util";
import { type Context, type Input, Method, MuonError, Service, type Throws } from "@muon/muon";
import { allow, allowPublic, auth, clearTokenCookie, limit, setTokenCookie, tokenOf } from "@muon/muon/os";
import { eq } from "drizzle-orm";
import * as z from "zod";
import { accounts } from "./schema.ts";
import { db } from "./shared.ts";

const Login = z.object({ mail: z.email().max(254), password: z.string().min(8).max(200) });
const errors = { MailTaken: { status: "already_exists", message: "This address has an account" } } as const;
const visitors = [allowPublic, limit({ rate: 20 })];

@Service("accounts", { uses: [db] })
export class Accounts {
  @Method({ input: Login, errors, http: "POST /accounts", interceptors: visitors })
  async signUp({ mail, password }: Input<typeof Login>, ctx: Context & Throws<typeof errors>) {
    const salt = randomUUID();
    const hash = (await hashOf(password, salt)).toString("hex");
    const [account] = await ctx.use(db).insert(accounts).values({ mail, salt, hash }).onConflictDoNothing()
      .returning();
    if (!account) throw ctx.error("MailTaken");
    await beginSession(account.id, ctx);
  }

  @Method({ input: Login, http: "POST /session", interceptors: visitors })
  async logIn({ mail, password }: Input<typeof Login>, ctx: Context) {
    const [account] = await ctx.use(db).select().from(accounts).where(eq(accounts.mail, mail));
    if (
      !account ||
      !timingSafeEqual(await hashOf(password, account.salt), Buffer.from(account.hash, "hex"))
    ) {
      throw new MuonError("unauthenticated", "Wrong address or password");
    }
    await beginSession(account.id, ctx);
  }

  @Method({ http: "DELETE /session", interceptors: [allowPublic] })
  async logOut(_: void, ctx: Context) {
    const token = tokenOf(ctx);
    if (token !== undefined) await ctx.use(auth).revoke(token);
    clearTokenCookie(ctx);
  }

  @Method({ input: z.uuid(), output: z.string(), idempotent: true, interceptors: [allow("internal")] })
  async mailOf(id: string, ctx: Context) {
    const [account] = await ctx.use(db).select().from(accounts).where(eq(accounts.id, id));
    if (!account) throw new MuonError("not_found", "No such account");
    return account.mail;
  }
}

function hashOf(password: string, salt: string): Promise<Buffer> {
  return promisify<string, string, number, Buffer>(scrypt)(password, salt, 32);
}

async function beginSession(id: string, ctx: Context): Promise<void> {
  setTokenCookie(ctx, await ctx.use(auth).issue({ id, scopes: ["customer"] }, { ttl: 8 * 3_600_000 }));
}
