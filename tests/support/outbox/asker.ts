/** A node that calls `first` from each place where a program can. */
import { type Context, createService, jsonLogger } from "../../../mod.ts";
import { createVirtualSystem, inMemory, type VirtualClock } from "../../../testing.ts";
import { shopWith } from "../worlds/shortcuts.ts";
import type { SqlDatabase } from "./storages.ts";

/** The method for each topic of the node's queue. */
const METHODS: Readonly<Record<string, string>> = { paid: "credit", reconciled: "credit", refunded: "debit" };

/**
 * Starts a node with the services `names`. The last parameters of its functions are those of `first` after the transaction.
 * `muon` may be the code of another release.
 */
export async function startAsker(
  { events, transact, clock }: Pick<SqlDatabase, "events" | "transact"> & { readonly clock?: VirtualClock },
  { names = ["shop"], methods = METHODS, muon = { createService, inMemory }, definition = {} } = {},
) {
  const [name, ...others] = names as [string, ...string[]];
  const lines: string[] = [];
  let handled = Promise.withResolvers<boolean>();
  const first = (given: unknown[], from: Pick<Context, "use">) =>
    transact((open) => from.use(events).first(open, ...given as []));
  const handle = (given: unknown[], ctx: Context) => first(given, ctx).then(handled.resolve, handled.reject);
  const subscriptions = Object.entries(methods).map(([topic, member]) => ({
    topic,
    member,
    queue: name,
    durable: false,
  }));
  const service = muon.createService({
    ...muon.inMemory({ isolated: true }),
    ...clock && { system: createVirtualSystem({ clock }) },
    log: jsonLogger((line) => lines.push(line)),
    uses: [events],
  }).handle(shopWith({}, { name, members: ["pay", "refund"], subscriptions, ...definition }), {
    pay: first,
    refund: first,
    credit: handle,
    debit: handle,
  });
  for (const other of others) service.handle(shopWith({}, { name: other }), { run() {} });
  await service.start();
  return {
    lines,
    use: service.use.bind(service),
    call: (method: "pay" | "refund", ...given: unknown[]) =>
      service.client<Record<typeof method, (given: unknown[]) => boolean>>(name)[method](given),
    withoutContext: (...given: unknown[]) => first(given, service),
    async event(topic: string, id: string, ...given: unknown[]): Promise<boolean> {
      handled = Promise.withResolvers();
      await service.publish(topic, given, { id });
      await clock?.advance(0);
      return await handled.promise;
    },
    [Symbol.asyncDispose]: () => service.stop(),
  };
}
