/** `muon dev` */
import { relative } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { isLoopback, parseAddress } from "../../../runtime/system/host_port.ts";
import { checked, defineCommand, type Io, untilInterrupted, wrongUse } from "../command.ts";
import { EditionHint } from "../dev/edition_hint.ts";
import { findEntries, NAME_ENTRIES_ADVICE, requireEntries } from "../dev/entries.ts";
import type { DevServers } from "../dev/servers.ts";
import { type DevEvent, NO_SERVICE_DETAIL, Supervisor } from "../dev/supervisor.ts";
import { Watcher } from "../dev/watcher.ts";
import { Workspace } from "../dev/workspace.ts";
import { writeNote } from "../errors.ts";
import { projectFiles } from "../project_defaults.ts";
import { jsonLine } from "../view/json.ts";
import { sanitize, styleOf } from "../view/style.ts";
import { API_FLAGS } from "../api/flags.ts";
import { FileRuntimes } from "../dev/file_runtime.ts";

/** Delay before the next attempt if the project's files could not be read, in ms. */
const RETRY_DELAY = 100;

export default defineCommand({
  summary: "Runs services, and replaces each without losing a call when its file changes",
  usage: "[FILE…] [-- ARGUMENTS]",
  words: ["any"],
  examples: ["dev", "dev users.ts orders.ts", "dev users.ts --json -- --inspect"],
  details: "Without a file it runs those below this folder that import run or createService from muon.\n" +
    'muon.json can name the files and flags instead: { "dev": { "files": ["services/*/main.ts"] } }\n' +
    "Arguments for the runtime stand after --.\n" +
    "It also serves the page of muon web, and the gateway of muon api, to this machine alone.\n" +
    "Without --api_web or --expose, the gateway serves all methods.",
  flags: {
    no_web: { type: "boolean", help: "Serve neither the page nor the API" },
    web_address: { type: "string", help: "Address of the page, on loopback", default: "127.0.0.1:8082" },
    ...API_FLAGS,
    api_address: { type: "string", help: "Address of the API, on loopback", default: "127.0.0.1:8080" },
  },
  needs: "mesh",
  hasProjectSection: true,
  withoutVariables: Object.keys(API_FLAGS).filter((name) => name !== "api_address" && name !== "api_cors"),
  async run(io, line) {
    const words = line.words.slice(0, line.words.length - line.afterDashes.length);
    const entryPaths = words.length > 0 ? words : await projectFiles("dev");
    const addresses = { web: line.flags.web_address, api: line.flags.api_address };
    for (const [serverName, address] of line.flags.no_web ? [] : Object.entries(addresses)) {
      const { hostname } = await checked(
        () => parseAddress(address, `--${serverName}_address`),
        "muon help dev",
      );
      if (!isLoopback(hostname)) {
        throw wrongUse(
          `dev serves every method, so it will not listen on ${address}`,
          `muon help ${serverName}`,
        );
      }
    }
    const registry = await line.registry();
    if (registry.name === "memory") {
      throw wrongUse(
        "The memory registry is within one process, and dev starts others",
        "muon dev --registry file",
      );
    }
    let lastWarning: string | undefined;
    const warnOnce = ({ message }: Error): void => {
      if (message !== lastWarning) writeNote(io, message);
      lastWarning = message;
    };
    const initialEntryFiles = await requireEntries(entryPaths, warnOnce);
    using watcher = new Watcher();
    await watcher.add({ files: initialEntryFiles, folders: [process.cwd()] });
    const runtimes = new FileRuntimes({ runtimeArgs: line.afterDashes, signal: io.signal });
    const workspace = new Workspace(watcher, {
      folder: process.cwd(),
      runtimeArgs: line.afterDashes,
      runtimes,
    });
    const editionHint = new EditionHint(io, line);
    await using supervisor = new Supervisor({
      registry,
      clock: line.system.clock,
      signal: io.signal,
      env: line.variables,
      runtimes,
      runtimeArgs: line.afterDashes,
      output: io.json ? 2 : 1,
      brokenFile: (file) => workspace.brokenFile(file),
      report(event) {
        reportDevEvent(io, event, { isGuess: entryPaths.length === 0 });
        if (event.event === "ready") editionHint.consider(event);
      },
    });
    await Promise.all([
      ...initialEntryFiles.map((file) => supervisor.replace(file)),
      workspace.track(initialEntryFiles),
    ]);
    io.signal.throwIfAborted();
    // Load the dashboard and the gateway only after the services have started, because the services matter most.
    await using servers = line.flags.no_web
      ? undefined
      : await (await import("../dev/servers.ts")).startDevServers(line, {
        web: addresses.web,
        runtimes,
        note: (text) => writeNote(io, text),
        write: (text) => io.json ? io.err(text) : io.out(text),
        report: (event) => void (io.signal.aborted || reportDevEvent(io, event, { isGuess: false })),
      });
    const site = servers?.site;
    if (site !== undefined) {
      await Promise.race([Promise.all([site.start(), workspace.track([site.file])]), untilInterrupted(io)]);
    }
    if (servers !== undefined) reportServers(io, servers);
    for (let changedFiles: readonly string[] = [];;) {
      try {
        if (changedFiles.length === 0) changedFiles = await watcher.next(io.signal);
        const entryFiles = await findEntries(entryPaths, warnOnce);
        const affectedEntries = await workspace.affected(
          changedFiles,
          entryFiles.concat(site?.file ?? []),
          site?.file,
        );
        changedFiles = [];
        lastWarning = undefined;
        for (const file of supervisor.files) if (!entryFiles.includes(file)) supervisor.stop(file);
        // Do not await the restarts, so that a start that hangs does not delay the handling of the next saved file.
        for (const file of affectedEntries) {
          void (file === site?.file ? site.start() : supervisor.replace(file));
        }
        await workspace.track(affectedEntries);
      } catch (error) {
        io.signal.throwIfAborted();
        // Report the error and retry, so that the services keep running while the files cannot be read.
        warnOnce(error as Error);
        await delay(RETRY_DELAY, undefined, { signal: io.signal });
      }
    }
  },
});

/** Prints the URLs of the dashboard and the API. */
function reportServers(io: Io, { web, api, paths }: DevServers): void {
  if (io.json) return io.out(`${jsonLine({ event: "serving", web, api, ...paths && { paths } })}\n`);
  const { bold, dim } = styleOf(io);
  const servedText = paths === undefined ? "every method, " : "";
  io.out(`web  ${bold(web)}      api  ${bold(api)}  ${dim(`(${servedText}this machine only)`)}\n`);
  for (const path of paths ?? []) io.out(`  ${dim(sanitize(path))}\n`);
}

/**
 * Prints an event of a supervised process, such as a start or a failure. `isGuess` means that the entry files were
 * detected, and not named by the user.
 */
function reportDevEvent(io: Io, event: DevEvent, { isGuess }: { readonly isGuess: boolean }): void {
  const file = relative("", event.file);
  const brokenFile = event.event === "failed" && event.broken ? relative("", event.broken) : undefined;
  if (io.json) {
    return io.out(
      `${jsonLine({ ...event, hint: undefined, file, ...brokenFile && { broken: brokenFile } })}\n`,
    );
  }
  const { green, red, yellow } = styleOf(io);
  const fileLabel = sanitize(file);
  if (event.event === "waiting") {
    const statusText = `is not ready (${sanitize(event.unready)}); the old process keeps running`;
    return io.out(`${yellow("waiting")}  ${fileLabel}  ${statusText}\n`);
  }
  if (event.event === "ready" && event.unready !== undefined) {
    return io.out(
      `${yellow("started")}  ${fileLabel}  in ${event.ms} ms, but is not ready (${
        sanitize(event.unready)
      })\n`,
    );
  }
  if (event.event === "ready") {
    return io.out(
      `${green("ready")}  ${fileLabel}  in ${event.ms} ms${event.runtime ? `, on ${event.runtime}` : ""}\n`,
    );
  }
  if (event.event === "stopped") {
    return io.out(`stopped  ${fileLabel}  was removed, or no longer runs a service\n`);
  }
  if (event.event === "starting") {
    return io.out(`${yellow("starting")}  ${fileLabel}  ${sanitize(event.detail)}\n`);
  }
  if (isGuess && event.event === "failed" && event.detail === NO_SERVICE_DETAIL && !event.running) {
    io.err(`${yellow("skipped")}  ${fileLabel}  imports run or createService, but starts no service\n`);
    return io.err(`    → ${NAME_ENTRIES_ADVICE}\n`);
  }
  const oldProcessText = event.event === "failed" && event.running ? "; the old process keeps running" : "";
  io.err(`${red(event.event)}  ${fileLabel}: ${sanitize(event.detail)}${oldProcessText}\n`);
  io.err(`    → fix ${sanitize(brokenFile ?? file)} and save it to start it again\n`);
  if (event.event === "failed" && event.hint !== undefined) io.err(`    → ${sanitize(event.hint)}\n`);
}
