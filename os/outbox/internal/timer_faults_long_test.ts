/** The seeded faults of one timer, with enough seeds for rare races. */
// test: once
import { describe } from "node:test";
import { inKv, inSqlite } from "../../../tests/support/outbox/storages.ts";
import { timerFaultTests } from "../../../tests/support/outbox/timer_faults_suite.ts";

describe("the outbox of a store", () => timerFaultTests(inKv, 1_000));
describe("an outbox in SQLite", () => timerFaultTests(inSqlite, 300));
