/** `muon dev` */
import { relative, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { isLoopback, parseAddress } from "../../process/command_line.ts";
import { checked, CommandError, defineCommand, type Io, wrongUse } from "../command.ts";
import { changedFiles, readSources, runsService, type Sources } from "../dev/sources.ts";
import type { DevServers } from "../dev/servers.ts";
import { type DevEvent, Supervisor } from "../dev/supervisor.ts";
import { writeNote } from "../errors.ts";
import { jsonLine } from "../view/json.ts";
import { clean, styleOf } from "../view/style.ts";

/** Time between two looks at the files, in ms. */
const INTERVAL = 100;
/** How long a changed file must stay the same, in ms: an editor may still be writing. */
const SETTLE = 20;

export default defineCommand({
  summary: "Runs services, and replaces each without losing a call when its file changes",
  usage: "[FILE…] [-- ARGUMENTS]",
  words: ["any"],
  examples: ["dev", "dev users.ts orders.ts", "dev users.ts --json -- --inspect"],
  details: "Without a file it runs those below this folder that import run or createService from muon.\n" +
    "Arguments for the runtime stand after --.\n" +
    "It also serves the page of muon web, and all methods as muon api does, to this machine alone.",
  flags: {
    no_web: { type: "boolean", help: "Serve neither the page nor the API" },
    web_address: { type: "string", help: "Address of the page, on loopback", default: "127.0.0.1:8082" },
    api_address: { type: "string", help: "Address of the API, on loopback", default: "127.0.0.1:8080" },
  },
  needs: "mesh",
  async run(io, line) {
    const named = line.words.slice(0, line.words.length - line.afterDashes.length).map((word) =>
      resolve(word)
    );
    const addresses = { web: line.flags.web_address, api: line.flags.api_address };
    for (const [name, address] of line.flags.no_web ? [] : Object.entries(addresses)) {
      const { hostname } = await checked(() => parseAddress(address, `--${name}_address`), "muon help dev");
      if (!isLoopback(hostname)) {
        throw wrongUse(`dev serves every method, so it will not listen on ${address}`, `muon help ${name}`);
      }
    }
    const registry = await line.registry();
    if (registry.name === "memory") {
      throw wrongUse(
        "The memory registry is within one process, and dev starts others",
        "muon dev --registry file",
      );
    }
    let known = await readSources(process.cwd(), named);
    const missing = named.find((file) => !known.has(file));
    if (missing !== undefined) {
      throw wrongUse(`There is no source file ${relative("", missing)}`, "muon help dev");
    }
    const servicesIn = async (sources: Sources) =>
      named.length > 0 ? named : await runsService(sources, ({ message }) => writeNote(io, message));
    const files = await servicesIn(known);
    if (files.length === 0) {
      throw new CommandError("No file below this folder imports run or createService from muon", {
        next: "muon new hello",
      });
    }
    await using supervisor = new Supervisor({
      registry,
      clock: line.system.clock,
      signal: io.signal,
      env: line.variables,
      runtimeArgs: line.afterDashes,
      output: io.json ? 2 : 1,
      report: (event) => report(io, event),
    });
    await Promise.all(files.map((file) => supervisor.replace(file)));
    // Loaded after the services have started: they are what counts.
    await using servers = line.flags.no_web
      ? undefined
      : await (await import("../dev/servers.ts")).startDevServers(line, addresses);
    if (servers !== undefined) reportServers(io, servers);
    // The services keep running while the files cannot be read.
    let trouble: string | undefined;
    const tryAgain = ({ message }: Error): undefined => {
      if (message !== trouble) writeNote(io, message);
      trouble = message;
    };
    for (let last = known;;) {
      await delay(changedFiles(known, last).length > 0 ? SETTLE : INTERVAL, undefined, { signal: io.signal });
      const now = await readSources(process.cwd(), named).catch(tryAgain);
      if (now === undefined) continue;
      const isSettled = changedFiles(last, now).length === 0;
      last = now;
      const changed = changedFiles(known, now);
      if (!isSettled || changed.length === 0) continue;
      const current = (await servicesIn(now).catch(tryAgain))?.filter((file) => now.has(file));
      if (current === undefined) continue;
      known = now;
      trouble = undefined;
      // Any service may import a file that is none.
      const isShared = changed.some((file) => !current.includes(file) && !supervisor.files.includes(file));
      for (const file of supervisor.files) if (!current.includes(file)) supervisor.stop(file);
      await Promise.all(
        current.filter((file) => isShared || changed.includes(file)).map((file) => supervisor.replace(file)),
      );
    }
  },
});

/** Prints where the page and the API are. */
function reportServers(io: Io, { web, api }: DevServers): void {
  if (io.json) return io.out(`${jsonLine({ event: "serving", web, api })}\n`);
  const { bold, dim } = styleOf(io);
  io.out(`web  ${bold(web)}      api  ${bold(api)}  ${dim("(every method, this machine only)")}\n`);
}

/** Prints what happened. */
function report(io: Io, event: DevEvent): void {
  const file = relative("", event.file);
  if (io.json) return io.out(`${jsonLine({ ...event, file })}\n`);
  const { green, red, yellow } = styleOf(io);
  const name = clean(file);
  if (event.event === "waiting") {
    const why = `is not ready (${clean(event.unready)}); the old process keeps running`;
    return io.out(`${yellow("waiting")}  ${name}  ${why}\n`);
  }
  if (event.event === "ready" && event.unready !== undefined) {
    return io.out(
      `${yellow("started")}  ${name}  in ${event.ms} ms, but is not ready (${clean(event.unready)})\n`,
    );
  }
  if (event.event === "ready") return io.out(`${green("ready")}  ${name}  in ${event.ms} ms\n`);
  if (event.event === "stopped") {
    return io.out(`stopped  ${name}  was removed, or no longer runs a service\n`);
  }
  const rest = event.event === "failed" && event.running ? "; the old process keeps running" : "";
  io.err(`${red(event.event)}  ${name}: ${clean(event.detail)}${rest}\n`);
  io.err(`    → fix ${name} and save it to start it again\n`);
}
