// test: once
// test: posix
import { testChaos } from "../../support/suites/event_chaos.ts";

for (const rounds of [5, 0]) {
  testChaos({ events: 100_000, rounds, pause: 10 * rounds }, [{
    broker: "postgres",
    server: "postgres",
    ordered: true,
  }]);
}
