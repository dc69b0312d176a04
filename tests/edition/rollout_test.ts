/** A running system moves to the edition and back, with SQLite as outbox, broker and store. */
// test: once
// test: very heavy
import { testRollout } from "./rollout.ts";

testRollout("sqlite");
