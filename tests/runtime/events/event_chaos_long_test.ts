// test: once
// test: posix
import { testChaos } from "../../support/suites/event_chaos.ts";

testChaos({ events: 100_000, rounds: 5, pause: 50 });
testChaos({ events: 100_000, rounds: 0, pause: 0 });
testChaos({ events: 20_000, rounds: 1, pause: 200 }, [{
  broker: "jetstream",
  cluster: "nats-cluster",
  ordered: false,
}]);
testChaos({ events: 20_000, rounds: 1, pause: 200 }, [
  { broker: "redis", cluster: "redis-sentinel", query: "&wait=1", ordered: true },
  { broker: "redis", cluster: "redis-cluster", query: "?wait=1", ordered: true },
]);
