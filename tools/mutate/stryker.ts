/**
 * Runs Stryker, on Node. Its arguments are the path of Stryker's module, and Stryker's options as JSON.
 *
 * @module
 */

import process from "node:process";
import { pathToFileURL } from "node:url";

const [module, options] = process.argv.slice(2);
const { Stryker } = await import(pathToFileURL(module!).href);
try {
  await new Stryker(JSON.parse(options!)).runMutationTest();
} catch {
  // Stryker has logged the error. Its own command would print it again, with a stack.
  process.exitCode = 2;
}
