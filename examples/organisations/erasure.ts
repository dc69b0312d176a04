import { type Context, type Input, Method, Service, Subscribe, topic } from "@muon/muon";
import { deleteMany, event } from "@muon/muon/os";
import { apiKeys, changes, invitations, members, notes, Org, orgs } from "./data.ts";
import { role } from "./guard.ts";

const closed = topic("org.closed", Org);

@Service("erasure")
export class Erasure {
  @Method({ input: Org, http: "DELETE /orgs/:org", interceptors: role("admin") })
  close({ org }: Input<typeof Org>, ctx: Context) {
    // From now on, the guard refuses everybody. The delay lets running calls finish their writes.
    return ctx.use(orgs).delete(org, { publish: event(closed, { org }, { delay: 60_000 }) });
  }

  @Subscribe(closed, { queue: "erasure" })
  async erase({ org }: Input<typeof Org>, ctx: Context) {
    await deleteMany(ctx.use(notes), { where: { org } });
    await deleteMany(ctx.use(members), { prefix: `${org}/` });
    for (const bucket of [invitations, apiKeys, changes]) {
      await deleteMany(ctx.use(bucket), { prefix: `${org}/` });
    }
  }
}
