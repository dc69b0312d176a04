// test: heavy
import { test } from "node:test";
import { callThroughRenewal } from "../../support/suites/connection_age.ts";

for (const transport of ["ws", "grpc", "http"]) {
  test(`${transport}: the maximum age of connections costs no call and no stream`, () =>
    callThroughRenewal(transport));
}
