/** Sites at the public port behave as those of a release. */
// test: heavy
import { compareWithRelease } from "./compare.ts";

compareWithRelease("port", "sample");
