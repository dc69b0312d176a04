import { type Context, type Input, Method, MuonError, run, Service, Subscribe } from "@muon/muon";
import { auth, event, kv } from "@muon/muon/os";
import { randomUUID, scryptSync } from "node:crypto";
import * as z from "zod";
import { type Booking, bookingConfirmed, reminderDue } from "./events.ts";

/** Sends mail. */
export interface Mailer {
  send(to: string, text: string): unknown;
}

const Login = z.object({ user: z.string().min(1), password: z.string().min(8) });
const users = kv("tickets.users", z.object({ salt: z.string(), hash: z.string() }));
const reminders = kv("tickets.reminders", z.number());
const hash = (password: string, salt: string) => scryptSync(password, salt, 32).toString("hex");

/** Logs users in, and mails them about their bookings. */
@Service("accounts", { version: "1.0.0", uses: [users, reminders, auth] })
export class Accounts {
  readonly #mailer: Mailer;

  constructor(mailer: Mailer) {
    this.#mailer = mailer;
  }

  @Method({ input: Login, http: "POST /users" })
  async register({ user, password }: Input<typeof Login>, ctx: Context) {
    const salt = randomUUID();
    await ctx.use(users).set(user, { salt, hash: hash(password, salt) }, { revision: 0 });
  }

  @Method({ input: Login, output: z.string(), http: "POST /login" })
  async login({ user, password }: Input<typeof Login>, ctx: Context) {
    const found = await ctx.use(users).get(user);
    if (!found || hash(password, found.salt) !== found.hash) {
      throw new MuonError("unauthenticated", "wrong login");
    }
    return ctx.use(auth).issue({ id: user, scopes: ["book"] }, { ttl: 3_600_000 });
  }

  @Subscribe(bookingConfirmed, { queue: "accounts" })
  async confirmed(booking: Booking, ctx: Context) {
    // The store keeps the event until it is due, so this works on every broker.
    const at = booking.startsAt - 3_600_000;
    const publish = event(reminderDue, booking, { id: booking.id, at: new Date(at) });
    await ctx.use(reminders).set(booking.id, at, { publish });
    await this.#mailer.send(booking.user, `booked ${booking.seat}`);
  }

  @Subscribe(reminderDue, { queue: "accounts" })
  async remind(booking: Booking) {
    await this.#mailer.send(booking.user, `reminder ${booking.seat}`);
  }
}

export const accounts = () => new Accounts({ send: (to, text) => console.log(`MAIL ${to}: ${text}`) });
if (import.meta.main) await run(accounts());
