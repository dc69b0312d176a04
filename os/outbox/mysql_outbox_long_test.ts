/** The tests of outboxes, with MySQL instead of MariaDB. */
import process from "node:process";

process.env.MUON_TEST_MYSQL = "true";
await import("./outbox_test.ts");
await import("./outbox_settings_test.ts");
await import("./relay_test.ts");
