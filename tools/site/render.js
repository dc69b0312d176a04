/**
 * Runs VitePress, on Node. Its argument is the source folder of the site.
 *
 * @module
 */

import process from "node:process";
import { build } from "vitepress";

// VitePress links Vue into the `node_modules` of the working directory if it is missing there.
process.chdir(import.meta.dirname);
await build(process.argv[2]);
