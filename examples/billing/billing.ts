import { type Context, type Input, Method, safe, Service } from "@muon/muon";
import { accountOf, allow, type Flow, Workflow, workflows } from "@muon/muon/os";
import { eq } from "drizzle-orm";
import * as z from "zod";
import type { Payments } from "./payments.ts";
import { subscriptions } from "./schema.ts";
import { type Change, changed, db, events, settings } from "./shared.ts";

const PLAN = { cents: 1_000, trialDays: 14, reminderDay: 11, periodDays: 30, periods: 12 };
/** The days of a period on which a declined card is tried again. */
const RETRY_DAYS = [1, 4];
/** No outage of the database or the card provider may end a subscription. */
const PATIENT = { retry: { attempts: Infinity, maxBackoff: 3_600_000 } };
const STATE_AFTER = {
  trial_started: "trial",
  trial_will_end: "trial",
  paid: "active",
  payment_failed: "past_due",
  canceled: "canceled",
  ended: "ended",
} as const;

const Start = z.object({ card: z.string().min(1).max(200) });
const View = z.object({ state: z.enum(subscriptions.state.enumValues), until: z.date().nullable() });
const signals = { cancel: z.null() };
type BillingFlow = Flow<typeof signals>;
const customer = allow("customer");

@Service("billing", { uses: [events, settings] })
export class Billing {
  @Method({ input: Start, http: "POST /subscription", idempotent: true, interceptors: [customer] })
  async start(input: Input<typeof Start>, ctx: Context): Promise<void> {
    // If a restore loses the run, a second start gives its charges the same keys.
    await runOf(ctx).start(input, { idempotencyKey: "the only subscription" });
  }

  @Method({ http: "DELETE /subscription", interceptors: [customer] })
  async cancel(_: void, ctx: Context): Promise<void> {
    await runOf(ctx).send("cancel", null);
  }

  @Method({ output: View.nullable(), http: "GET /subscription", interceptors: [customer] })
  async get(_: void, ctx: Context) {
    const { account, state, until } = subscriptions;
    const rows = await ctx.use(db).select({ state, until }).from(subscriptions)
      .where(eq(account, accountOf(ctx)!.id));
    return rows.at(0) ?? null;
  }

  /** The id of a run is its account. The run is kept for good, so that nobody gets a second trial. */
  @Workflow({ input: Start, signals, retention: Infinity, interceptors: [allow("internal")] })
  async subscription({ card }: Input<typeof Start>, flow: BillingFlow): Promise<void> {
    const type = await bill(flow, card);
    await announce(flow, "end", { type, until: null });
  }
}

function runOf(ctx: Context) {
  return workflows<Billing>(ctx, "billing").subscription(accountOf(ctx)!.id);
}

/** Leads a subscription through its trial and its periods, and returns how it has ended. */
async function bill(flow: BillingFlow, card: string): Promise<"canceled" | "ended"> {
  const began = flow.now();
  const dayLength = await flow.step("settings", async (ctx) => (await ctx.use(settings).get()).day, PATIENT);
  const dateOf = (day: number): Date => new Date(began + day * dayLength);
  const isCanceledBy = async (day: number): Promise<boolean> =>
    await flow.wait(`day ${day}`, "cancel", { timeout: dateOf(day) }) !== undefined;

  await announce(flow, "trial", { type: "trial_started", until: dateOf(PLAN.trialDays) });
  if (await isCanceledBy(PLAN.reminderDay)) return "canceled";
  await announce(flow, "reminder", { type: "trial_will_end", until: dateOf(PLAN.trialDays) });
  if (await isCanceledBy(PLAN.trialDays)) return "canceled";

  for (let period = 1; period <= PLAN.periods; period++) {
    const firstDay = PLAN.trialDays + (period - 1) * PLAN.periodDays;
    const payment = { card, cents: PLAN.cents, invoice: `${flow.id}/${period}` };
    for (let declines = 0; !await charge(flow, `charge ${period}.${declines}`, payment); declines++) {
      if (declines === RETRY_DAYS.length) return "canceled";
      const retryDay = firstDay + RETRY_DAYS[declines];
      await announce(flow, `declined ${period}.${declines}`, {
        type: "payment_failed",
        until: dateOf(retryDay),
      });
      if (await isCanceledBy(retryDay)) return "canceled";
    }
    await announce(flow, `paid ${period}`, { type: "paid", until: dateOf(firstDay + PLAN.periodDays) });
    if (await isCanceledBy(firstDay + PLAN.periodDays)) return "canceled";
  }
  return "ended";
}

/** Returns whether the card was charged. A step that runs again has the same key, and so charges only once. */
function charge(
  flow: BillingFlow,
  name: string,
  payment: { card: string; cents: number; invoice: string },
): Promise<boolean> {
  return flow.step(name, async (ctx, { key }) => {
    const { error } = await safe(ctx.client<Payments>("payments").charge({ ...payment, key }));
    return error === undefined;
  }, PATIENT);
}

/** Saves the new state and its event in one transaction. */
function announce(
  flow: BillingFlow,
  name: string,
  { type, until }: { type: Change["type"]; until: Date | null },
): Promise<void> {
  const account = flow.id;
  const at = new Date(flow.now());
  const set = { state: STATE_AFTER[type], until };
  return flow.step(name, (ctx, { key }) =>
    ctx.use(db).transaction(async (tx) => {
      if (!await ctx.use(events).first(tx, { key, scope: "announcements" })) return;
      await tx.insert(subscriptions).values({ account, ...set })
        .onConflictDoUpdate({ target: subscriptions.account, set });
      await ctx.use(events).publish(tx, changed, { account, type, at }, { key: account });
    }), PATIENT);
}
