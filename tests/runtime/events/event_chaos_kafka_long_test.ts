// test: once
// test: posix
import { testChaos } from "../../support/suites/event_chaos.ts";

testChaos({ events: 20_000, rounds: 1, pause: 200 }, [
  { broker: "kafka", server: "kafka", ordered: true },
  { broker: "kafka", cluster: "kafka-cluster", ordered: true },
]);
testChaos({ events: 100_000, rounds: 0, pause: 0 }, [{ broker: "kafka", server: "kafka", ordered: true }]);
