/**
 * Starts the database of an outbox and a broker. Their URLs are the address, with a space between them.
 *
 *   server.ts postgres|redis <the broker's delay in ms>
 */
import process from "node:process";
import { startServer } from "../../tools/servers/server.ts";
import { delayed } from "../delay.ts";
import { serve } from "../load.ts";

const database = await startServer("postgres");
const broker = process.argv[2] === "redis" ? await startServer("redis") : database;
const address = await delayed(broker, Number(process.argv[3]));
serve(`${database.url} ${broker.url.replace(broker.address, address)}`);
