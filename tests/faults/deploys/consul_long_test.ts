/** Bad deploys with Consul as the registry, and PostgreSQL as the broker. */
// test: once
import { serverOrSkip } from "../../support/server.ts";
import { testBadVersions } from "./bad_versions.ts";

const consul = await serverOrSkip("consul");
const postgres = await serverOrSkip("postgres");

testBadVersions("Consul", { registry: `consul://${consul.address}`, broker: postgres.url }, consul.skip);
