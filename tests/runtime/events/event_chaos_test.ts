// test: once
// test: posix
// test: very heavy
import { testChaos } from "../../support/suites/event_chaos.ts";

testChaos({ events: 6_000, rounds: 1, pause: 120 });
