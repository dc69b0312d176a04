/** 7c65f33 and the current code on MariaDB. */
// test: once
import { testLive } from "../stored/live.ts";
import { OUTBOX, STORE_WITH_TABLES } from "../stored/samples.ts";
import { release } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testPartners } from "./partners.ts";

const old = release("7c65f33");
const { skip, url } = await serverOrSkip("mariadb");

testLive("store mariadb", { old, sample: STORE_WITH_TABLES, url, skip });
testLive("outbox in MariaDB", { old, sample: OUTBOX, url, skip });
testPartners("mariadb", { old, variables: { MUON_KV: url }, skip });
