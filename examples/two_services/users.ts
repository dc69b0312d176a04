// Calls the orders service, which calls back. A call that a handler makes through its context keeps the deadline.
import { type Context, type Input, run, Service } from "@muon/muon";
import { type Id, Orders, Users } from "./contracts.ts";

@Service(Users, { version: "1.0.0" })
export class UserService {
  get({ id }: Input<typeof Id>) {
    return { id, name: `User ${id}` };
  }

  async summary({ id }: Input<typeof Id>, ctx: Context) {
    const orders = await ctx.client(Orders).of({ user: id });
    return { text: `${this.get({ id }).name} has ${orders.length} orders` };
  }
}

if (import.meta.main) await run(UserService);
