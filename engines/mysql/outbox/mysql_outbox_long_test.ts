/** The tests of outboxes, with MySQL instead of MariaDB. */
import process from "node:process";

process.env.MUON_TEST_MYSQL = "true";
await import("./mysql_outbox_test.ts");
await import("../../../os/outbox/outbox_settings_test.ts");
