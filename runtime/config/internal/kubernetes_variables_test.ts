import assert from "node:assert/strict";
import { test } from "node:test";
import { isSetByKubernetes } from "./kubernetes_variables.ts";

const foundIn = (variables) =>
  Object.keys(variables).filter((name) => isSetByKubernetes(name, (other) => variables[other]));

test("a name that only resembles those of a Service is the user's", () => {
  const links = { DB_SERVICE_HOST: "10.0.0.1", DB_PORT: "tcp://10.0.0.1:80" };
  const own = { DB_SERVICE_HOSTS: "a,b", DB_PORT_80_TCP_LIMIT: "5", DB_PEER: "tcp://peer:80" };
  assert.deepEqual(foundIn({ ...links, ...own }), Object.keys(links));
});

test("without both the host and the URL of a Service, all variables are the user's", () => {
  assert.deepEqual(foundIn({ DB_PORT: "tcp://db:80", DB_SERVICE_PORT: "80" }), []);
  assert.deepEqual(foundIn({ DB_SERVICE_HOST: "db", DB_PORT: "ssl+tcp://db:80" }), []);
});
