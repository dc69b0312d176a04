/**
 * Writes `llms.txt` for the package, to the path in the first argument. `tools/npm/lifecycle.mjs` runs it.
 *
 * @module
 */

import { writeFile } from "node:fs/promises";
import process from "node:process";
import { ROOT } from "../runtimes.ts";
import { llmsText } from "./llms.ts";
import { readPages } from "./pages.ts";

await writeFile(process.argv[2]!, llmsText(await readPages(ROOT)));
