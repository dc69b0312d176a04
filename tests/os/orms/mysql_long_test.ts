/** The outbox with the current database layers, and with MySQL instead of MariaDB. */
import process from "node:process";

process.env.MUON_TEST_MYSQL = "true";
await import("./outbox_test.ts");
