/** A running system moves to the edition and back, with PostgreSQL as outbox, broker and store. */
// test: once
import { without } from "../../tools/programs.ts";
import { testRollout } from "./rollout.ts";

testRollout("postgres", without("postgres"));
