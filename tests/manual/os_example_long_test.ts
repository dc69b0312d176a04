/** The shop of examples/os/shop.ts, settings, tokens and rules on each server, also while it is dead. */
import { testShopOn } from "../support/suites/os_example.ts";

for (const name of ["redis", "postgres", "etcd"] as const) testShopOn(name, { outage: true });
testShopOn("nats");
