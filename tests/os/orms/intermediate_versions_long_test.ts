/** The outbox with versions of the database layers between the lowest and the current. */
import process from "node:process";

process.env.MUON_TEST_LAYERS = "intermediate";
await import("./outbox_test.ts");
