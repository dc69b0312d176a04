// test: installs
// test: slow, on bun
import { testWithGoMicro } from "./registries.ts";

testWithGoMicro("etcd");
