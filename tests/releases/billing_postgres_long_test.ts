/** A year of `examples/billing` on PostgreSQL, with nodes of a release among the current ones. */
// test: once
// test: posix
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { runYear } from "../examples/billing/year.ts";
import { lastRelease } from "../support/releases.ts";

const old = lastRelease();

test(`no customer is charged twice or not at all, and each change has its event, beside ${old.commit}`, {
  skip: without("postgres") || old.skip,
  timeout: 600_000,
}, () => runYear({ release: old }));
