import { test } from "node:test";
import { compareSeeds, fuzzSeeds } from "../../../tests/support/suites/packed_properties.ts";

test("20,000 random values arrive as with CBOR", { timeout: 600_000 }, () => compareSeeds(1_000, 20_000));

test("no damaged message of 20,000 seeds does harm", { timeout: 600_000 }, () => fuzzSeeds(1_000, 20_000));
