/** The shop of examples/os/shop.ts on SQLite, and on one server for each runtime. os_example_long_test.ts has all pairs. */
// test: slow, on node
// test: very heavy
import { currentRuntime } from "../../tools/runtimes.ts";
import { testShopOn } from "../support/suites/os_example.ts";

testShopOn("sqlite");
testShopOn(({ deno: "etcd", bun: "postgres", node: "redis" } as const)[currentRuntime()]);
