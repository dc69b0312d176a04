/** Sites behind `muon api` behave as those of a release. */
// test: very heavy
import { compareWithRelease } from "./compare.ts";

compareWithRelease("api", "sample");
