import { type Context, run, Service } from "@muon/muon";
import { Orders, Users } from "./contracts.ts";

@Service(Orders, { version: "1.0.0" })
export class OrderService {
  async of({ user }: { user: string }, ctx: Context) {
    const { name } = await ctx.client(Users).get({ id: user });
    return [{ id: "o1", buyer: name }, { id: "o2", buyer: name }];
  }
}

if (import.meta.main) await run(OrderService);
