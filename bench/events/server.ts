/**
 * Starts a broker's server.
 *
 *   server.ts <server>
 */
import process from "node:process";
import { startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";
import { serve } from "../load.ts";

const { url } = await startServer(process.argv[2] as ServerName);
serve(url.replace(/^\w+:\/\//, ""));
