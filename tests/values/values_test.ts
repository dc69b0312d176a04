// test: every runtime
/** A value does not depend on its encoding. */
import { ROUND } from "./odd_values.ts";
import { testEncodings } from "./suite.ts";

testEncodings(ROUND);
