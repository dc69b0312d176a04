// test: installs
// test: slow, on bun
// test: very heavy
import { testWithGoMicro } from "./registries.ts";

testWithGoMicro("etcd");
