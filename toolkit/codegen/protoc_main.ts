#!/usr/bin/env node
/**
 * The program `protoc-gen-muon`, for projects that run buf or protoc themselves.
 *
 * @module
 */

import process from "node:process";
import { CommandError } from "../cli/command.ts";
import { createPlugin, loadPackages } from "./protoc_plugin.ts";

try {
  const packages = loadPackages();
  packages.protoplugin.runNodeJs(createPlugin(packages));
} catch (error) {
  if (!(error instanceof CommandError)) throw error;
  process.stderr.write(`protoc-gen-muon: ${error.message}. Run: ${error.next}\n`);
  process.exitCode = error.exitCode;
}
