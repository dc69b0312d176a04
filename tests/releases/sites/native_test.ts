/** Sites with `server: "native"` behave as those of a release. */
// test: very heavy
import { compareWithRelease } from "./compare.ts";

compareWithRelease("native", "sample");
