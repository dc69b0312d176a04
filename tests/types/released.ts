/** Uses of types that compile with earlier releases, and that a small change to a type would break. */
import type { Mesh, ServiceOptions } from "../../mod.ts";
import {
  type Condition,
  type Field,
  type Flow,
  type Query,
  type RunOptions,
  type Workflows,
  workflows,
} from "../../os/mod.ts";
import { runGateway } from "../../toolkit/cli/api/mod.ts";
import type { Gateway, GatewayHandler } from "../../web/gateway/mod.ts";

declare class Shop {
  order(item: string, flow: Flow): Promise<string>;
}
declare const mesh: Mesh;
declare const fakeRun: (account: string | undefined) => ReturnType<Workflows<Shop>["order"]>;

const flows = workflows<Shop>(mesh, "shop");
["a", "b"].map(flows.order).map((run): Promise<string> => run.result());
flows.order("a", { account: "ann" });
// @ts-expect-error An account is a text.
flows.order("a", { account: 1 });
// @ts-expect-error The options are an object.
flows.order("a", "ann");

export const fakes: Workflows<Shop>[] = [
  { order: (_id) => fakeRun(undefined) },
  { order: (_id, options) => fakeRun(options?.account) },
  { order: (_id: string, options?: RunOptions) => fakeRun(options?.account) },
];

interface Order {
  readonly customer: string;
  readonly tags: string[];
}
type Where<T> = NonNullable<Query<T>["where"]>;

export interface OfCustomer extends Where<Order> {
  readonly customer: string;
}
export const tagged: OfCustomer = { customer: "ann", tags: { has: "tea" } };
export const like = (example: Partial<Order>): Where<Order> => example;
export const tagOf = (where: Where<Order>): string | undefined =>
  "tags" in where ? where.tags?.has : undefined;
// @ts-expect-error A list is no condition.
export const listed: Where<Order> = { tags: ["tea"] };

export const generic = <T>(where: { [K in Field<T>]?: Condition<T[K]> }): Query<T> => ({ where });
export const conditionOf = <T, K extends Field<T>>(where: Where<T>, field: K): Condition<T[K]> | undefined =>
  where[field];

const namesIn = (catalog: Gateway["catalog"]): string => catalog.records.map(({ name }) => name).join();
export const services: GatewayHandler = ({ catalog }) => ({
  status: 200,
  headers: {},
  body: namesIn(catalog),
});
export const fakeCatalog: Parameters<GatewayHandler>[0]["catalog"] = {
  records: [],
  recordsOf: () => [],
  describe: () => Promise.resolve(undefined),
};

declare const common: ServiceOptions;
declare const flush: (timeout?: number) => Promise<boolean>;
void runGateway(common);
void runGateway({ ...common, afterStop: flush });
void runGateway({ afterStop: [flush, () => {}] });
void runGateway({ afterStop: (timeout = 2_000) => flush(timeout) });
// @ts-expect-error A hook is a function.
void runGateway({ afterStop: "flush" });
