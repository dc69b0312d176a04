// test: installs
import { testWithGoMicro } from "./registries.ts";

testWithGoMicro("etcd");
