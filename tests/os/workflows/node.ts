/**
 * A node of both scenarios. It appends a line to a file for each attempt.
 *
 *   node.ts, with NOTES=FILE and KEYS=NUMBER; BAD=1 is the release with a bug
 */
import { openSync, writeSync } from "node:fs";
import process from "node:process";
import { run, system } from "../../../mod.ts";
import { ledgersWith } from "./ledgers.ts";
import { ordersWith } from "./scenario.ts";

const notes = openSync(process.env.NOTES!, "a");
const note = (attempt: object) => void writeSync(notes, `${JSON.stringify(attempt)}\n`);
const machine = await system();
await run([
  ordersWith(machine, { note, lease: 2_000, keys: Number(process.env.KEYS) }),
  ledgersWith(machine, { note, lease: 2_000, isBad: Boolean(process.env.BAD) }),
]);
