/** Bad deploys on Kafka, where a node that pauses must give up its partitions. */
// test: once
import { serverOrSkip } from "../../support/server.ts";
import { testBadVersions } from "./bad_versions.ts";

const { skip, url } = await serverOrSkip("kafka");

testBadVersions("Kafka", { broker: url }, skip);
