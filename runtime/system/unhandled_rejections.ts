/**
 * Keeps the unhandled rejections of some user code from ending the process. Only a listener of the process can do that: the
 * promises of the user's own async functions are out of muon's reach.
 *
 * @module
 */

import type { AsyncLocalStorage } from "node:async_hooks";

type Report = (reason: unknown) => void;

/** Missing on the edge, where an unhandled rejection ends nothing. */
const host = (globalThis as { readonly process?: NodeJS.Process }).process;
const hooks = host?.getBuiltinModule?.("node:async_hooks");
const reports: AsyncLocalStorage<Report> | undefined = hooks && new hooks.AsyncLocalStorage();
let latestReport: Report | undefined;
let openTurns = 0;
let isListening = false;

/**
 * Calls `work`, and until `endOfTurn` resolves, reports the unhandled rejections of the code that it begins or continues.
 * Other rejections have their usual effect. Bun does not say where a rejection comes from, so there all of them are reported.
 */
export async function containRejections(
  work: () => void,
  { endOfTurn, report }: { readonly endOfTurn: () => Promise<void>; readonly report: Report },
): Promise<void> {
  if (reports === undefined) {
    work();
    return await endOfTurn();
  }
  latestReport = report;
  openTurns++;
  listen(true);
  try {
    reports.run(report, work);
    await endOfTurn();
  } finally {
    if (--openTurns === 0) listen(false);
  }
}

function listen(wanted: boolean): void {
  if (wanted === isListening) return;
  isListening = wanted;
  const change = wanted ? "on" : "off";
  host![change]("unhandledRejection", onUnhandled);
  host![change]("rejectionHandled", preventWarning);
}

function onUnhandled(reason: unknown): void {
  const report = host!.versions.bun === undefined ? reports!.getStore() : latestReport;
  if (report !== undefined) return report(reason);
  if (host!.listenerCount("unhandledRejection") > 1) return;
  // The runtime decides what happens without a listener.
  listen(false);
  void Promise.reject(reason);
}

/** Without a listener, Node warns when a reported promise is awaited after all. */
function preventWarning(): void {}
