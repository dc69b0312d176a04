import { test } from "node:test";
import { withoutServer } from "../../tools/servers/server.ts";
import { smoke } from "../smoke.ts";
import question from "./question.ts";

const missing = withoutServer("redis");
if (missing === false) smoke(question);
else test("bench publish_redis", { skip: missing }, () => {});
