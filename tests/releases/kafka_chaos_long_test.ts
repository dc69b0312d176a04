/** Processes of a release and current ones in one queue of Kafka. It starts a server of its own, so it is a file of its own. */
// test: once
import { lastRelease } from "../support/releases.ts";
import { testChaos } from "../support/suites/event_chaos.ts";

const old = lastRelease();

testChaos({ events: 4_000, rounds: 1, pause: 200, old }, [{
  broker: "kafka",
  server: "kafka",
  ordered: true,
}]);
