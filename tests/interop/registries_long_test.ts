import { testWithGoMicro } from "./registries.ts";

testWithGoMicro("consul");
