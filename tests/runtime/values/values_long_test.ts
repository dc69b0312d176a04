/** A value does not depend on its encoding: more lengths of texts, and more sizes of messages. */
import { ROUND } from "./odd_values.ts";
import { testEncodings } from "./suite.ts";

testEncodings(40 * ROUND);
