/**
 * A node of the scenario. It appends a line to a file for each attempt.
 *
 *   node.ts, with NOTES=FILE and KEYS=NUMBER
 */
import { openSync, writeSync } from "node:fs";
import process from "node:process";
import { run, system } from "../../mod.ts";
import { ordersWith } from "./scenario.ts";

const notes = openSync(process.env.NOTES!, "a");
const note = (attempt: object) => void writeSync(notes, `${JSON.stringify(attempt)}\n`);
await run(ordersWith(await system(), { note, lease: 2_000, keys: Number(process.env.KEYS) }));
