/**
 * A node of one service of `families.ts`. It appends a line to a file for each attempt.
 *
 *   family_node.ts, with SERVICE=NAME and NOTES=FILE
 */
import { openSync, writeSync } from "node:fs";
import process from "node:process";
import { run, system } from "../../../mod.ts";
import { familyServiceWith, type SERVICES } from "./families.ts";

const notes = openSync(process.env.NOTES!, "a");
const note = (attempt: object) => void writeSync(notes, `${JSON.stringify(attempt)}\n`);
const service = process.env.SERVICE as typeof SERVICES[number];
const retention = service === "shop" ? {} : { retention: 5_000 };
await run([familyServiceWith(await system(), { service, note, lease: 2_000, ...retention })]);
