// test: once
// test: posix
import { testChaos } from "../../support/suites/event_chaos.ts";

for (const [events, rounds] of [[100_000, 3], [100_000, 0]]) {
  testChaos({ events, rounds, pause: 40 * rounds }, [{
    broker: "rabbitmq",
    server: "rabbitmq",
    ordered: false,
  }]);
}
testChaos({ events: 20_000, rounds: 1, pause: 200 }, [{
  broker: "rabbitmq",
  cluster: "rabbitmq-cluster",
  ordered: false,
}]);
