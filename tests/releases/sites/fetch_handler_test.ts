/** Sites that `fetchHandler` serves on the runtime's own server behave as those of a release. */
// test: very heavy
import { compareWithRelease } from "./compare.ts";

compareWithRelease("fetchHandler", "sample");
