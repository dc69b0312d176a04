/**
 * Starts a server, behind a proxy if requests are to be delayed.
 *
 *   server.ts <engine> <delay in ms>
 */
import process from "node:process";
import { startServer } from "../../tools/servers/server.ts";
import type { ServerName } from "../../tools/servers/servers.ts";
import { delayed } from "../delay.ts";
import { usageOf } from "../server_cpu.ts";
import { serve } from "../load.ts";

const name = process.argv[2] as ServerName;
/** Tests run MySQL without waiting for its binary log, and nobody else does. */
const DURABLE: Partial<Record<ServerName, string[]>> = { mysql: ["--sync-binlog=1"] };
const server = await startServer(name, { args: DURABLE[name] ?? [] });
const address = await delayed(server, Number(process.argv[3]));
serve(address, { usage: () => usageOf(server) });
