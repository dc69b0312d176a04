/** What the releases have stored on servers. */
// test: once
// test: programs
import { ENGINES } from "./engines.ts";
import { testStored } from "./suite.ts";

/** stored_test.ts has the files. Debian has no Consul: see consul_long_test.ts. */
const ELSEWHERE = ["sqlite", "deno", "consul"];

for (const kind of Object.keys(ENGINES)) if (!ELSEWHERE.includes(kind)) testStored(kind);
