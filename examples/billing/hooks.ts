import { Buffer } from "node:buffer";
import { createHmac, randomBytes } from "node:crypto";
import { type Context, type Input, Method, MuonError, Service, Subscribe } from "@muon/muon";
import { accountOf, allow, limit } from "@muon/muon/os";
import { eq } from "drizzle-orm";
import * as z from "zod";
import { deliveries, endpoints } from "./schema.ts";
import { type Change, changed, db, settings } from "./shared.ts";

/** Seconds between attempts, as Standard Webhooks suggests them. */
const PAUSES = [5, 300, 1_800, 7_200, 18_000, 36_000, 50_400, 72_000, 86_400];

const Endpoint = z.object({ url: z.url({ protocol: /^https?$/ }) });
const Delivery = z.object({
  id: z.string(),
  state: z.string(),
  attempts: z.int(),
  status: z.int().nullable(),
});
const customer = allow("customer");
const ratePerCustomer = limit({ rate: 5, by: (_, { account }: Change) => account, shared: true });

@Service("hooks", { uses: [db, settings] })
export class Hooks {
  /** Returns the secret with which the customer checks signatures. */
  @Method({ input: Endpoint, output: z.string(), http: "PUT /webhook", interceptors: [customer] })
  async register({ url }: Input<typeof Endpoint>, ctx: Context) {
    const { hosts } = await ctx.use(settings).get();
    if (!hosts.includes(new URL(url).host)) {
      throw new MuonError("invalid_argument", "This host is not allowed");
    }
    const set = { url, secret: randomBytes(24).toString("base64") };
    await ctx.use(db).insert(endpoints).values({ account: accountOf(ctx)!.id, ...set })
      .onConflictDoUpdate({ target: endpoints.account, set });
    return `whsec_${set.secret}`;
  }

  @Method({ output: z.array(Delivery), http: "GET /webhook/deliveries", interceptors: [customer] })
  async log(_: void, ctx: Context): Promise<z.infer<typeof Delivery>[]> {
    return await ctx.use(db).select().from(deliveries).where(eq(deliveries.account, accountOf(ctx)!.id));
  }

  @Subscribe(changed, { queue: "hooks", interceptors: [ratePerCustomer] })
  async deliver(change: Change, ctx: Context) {
    const { account } = change;
    const [endpoint] = await ctx.use(db).select().from(endpoints).where(eq(endpoints.account, account));
    if (!endpoint) return;

    const id = ctx.eventId!;
    const attempts = ctx.eventAttempt!;
    const status = await post(endpoint, id, JSON.stringify(change));
    const set = { state: stateAfter(status, attempts), attempts, status };
    await ctx.use(db).insert(deliveries).values({ id, account, ...set })
      .onConflictDoUpdate({ target: deliveries.id, set });
    if (set.state === "waiting") return { retry: PAUSES[attempts - 1] * 1_000 };
  }
}

function stateAfter(status: number | null, attempts: number): "delivered" | "failed" | "waiting" {
  if (status !== null && status < 300) return "delivered";
  return status === 410 || attempts > PAUSES.length ? "failed" : "waiting";
}

/** Sends a signed webhook. Returns the status of the response, or `null` if none comes. */
async function post(
  { url, secret }: typeof endpoints.$inferSelect,
  id: string,
  body: string,
): Promise<number | null> {
  const time = String(Math.floor(Date.now() / 1_000));
  const signature = createHmac("sha256", Buffer.from(secret, "base64")).update(`${id}.${time}.${body}`);
  const response = await fetch(url, {
    method: "POST",
    headers: {
      "content-type": "application/json",
      "webhook-id": id,
      "webhook-timestamp": time,
      "webhook-signature": `v1,${signature.digest("base64")}`,
    },
    body,
    redirect: "manual",
    signal: AbortSignal.timeout(15_000),
  }).catch(() => null);
  await response?.body?.cancel();
  return response?.status ?? null;
}
