/** The outbox with the lowest version of each database layer that the guide names. */
import process from "node:process";

process.env.MUON_TEST_LAYERS = "lowest";
await import("./outbox_test.ts");
