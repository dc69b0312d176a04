/**
 * Starts a broker's server.
 *
 *   server.ts nats | redis
 */
import process from "node:process";
import { startServer } from "../../tools/servers/server.ts";
import { serve } from "../load.ts";

serve((await startServer(process.argv[2] as "nats" | "redis" | "postgres")).address);
