import { randomUUID } from "node:crypto";
import { type Context, type Input, Method, MuonError, Service } from "@muon/muon";
import { accountOf, allow, transaction } from "@muon/muon/os";
import * as z from "zod";
import { apiKeys, invitations, keyOf, members, Org, orgs, Role } from "./data.ts";
import { role } from "./guard.ts";

const Name = z.object({ name: z.string() });
const Grant = Org.extend({ role: Role });
const Invitation = Org.extend({ secret: z.string() });

@Service("teams")
export class Teams {
  @Method({ input: Name, output: z.string(), http: "POST /orgs", interceptors: [allow("*")] })
  create({ name }: Input<typeof Name>, ctx: Context) {
    const [org, user] = [randomUUID(), accountOf(ctx)!.id];
    return transaction(ctx, async (tx) => {
      await tx.use(orgs).set(org, name);
      await tx.use(members).set(`${org}/${user}`, { user, role: "admin" });
      return org;
    });
  }

  @Method({ input: Grant, output: z.string(), http: "POST /orgs/:org/keys", interceptors: role("admin") })
  async createKey(grant: Input<typeof Grant>, ctx: Context) {
    const key = `key_${grant.org}_${randomUUID()}`;
    await ctx.use(apiKeys).set(keyOf(grant.org, key), grant.role);
    return key;
  }

  @Method({ input: Grant, output: z.string(), http: "POST /orgs/:org/invite", interceptors: role("admin") })
  async invite(grant: Input<typeof Grant>, ctx: Context) {
    const code = randomUUID();
    await ctx.use(invitations).set(keyOf(grant.org, code), grant.role, { ttl: 7 * 86_400_000 });
    return code;
  }

  @Method({ input: Invitation, http: "POST /orgs/:org/join", interceptors: [allow("*")] })
  join({ org, secret }: Input<typeof Invitation>, ctx: Context) {
    const user = accountOf(ctx)!.id;
    // The transaction lets only one user redeem the code.
    return transaction(ctx, async (tx) => {
      const offered = await tx.use(invitations).get(keyOf(org, secret));
      if (!offered) throw new MuonError("not_found", "This invitation is not valid");
      await tx.use(invitations).delete(keyOf(org, secret));
      await tx.use(members).update(`${org}/${user}`, (held) => held ?? { user, role: offered });
    });
  }
}
