/** What the releases have stored in files. servers_test.ts has the other engines. */
// test: once
import { testStored } from "./suite.ts";

testStored("sqlite");
testStored("deno");
