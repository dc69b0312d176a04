/** Processes of 7c65f33 and current ones in one queue of Kafka. It starts a server of its own, so it is a file of its own. */
// test: once
import { testChaos } from "../support/event_chaos.ts";
import { release } from "../support/releases.ts";

const old = release("7c65f33");

testChaos({ events: 4_000, rounds: 1, pause: 200, old }, [{
  broker: "kafka",
  server: "kafka",
  ordered: true,
}]);
