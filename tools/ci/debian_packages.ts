/**
 * Prints the Debian packages of the programs that tests need and this machine lacks. `.ci/setup` installs them.
 *
 * It runs before `npm ci`, so no file that it imports may import a package or muon's source.
 *
 * @module
 */

import { debianPackages, findProgram, type ProgramName, PROGRAMS } from "../programs.ts";

const missing = (Object.keys(PROGRAMS) as ProgramName[]).filter((name) => findProgram(name) === undefined);
console.log(debianPackages(missing).join(" "));
