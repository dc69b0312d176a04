/** In each form, all sites behave as those of a release in all conversations, and for many seeds. */
import { compareWithRelease } from "./compare.ts";

for (const form of ["port", "native", "api", "fetchHandler"] as const) compareWithRelease(form, "all");
