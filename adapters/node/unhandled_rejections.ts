/**
 * Keeps the unhandled rejections of some user code from ending the process. Only a listener of the process can do that: the
 * promises of the user's own async functions are out of muon's reach.
 *
 * @module
 */

import type { AsyncLocalStorage } from "node:async_hooks";
import process from "node:process";
import type { ContainedTurn } from "../../runtime/system/platform.ts";

type Report = ContainedTurn["report"];

let reports: AsyncLocalStorage<Report> | undefined;
let latestReport: Report | undefined;
let openTurns = 0;
let isListening = false;

/** See `Platform.containRejections`. Bun does not say where a rejection comes from, so there all of a turn are reported. */
export async function containRejections(
  work: () => void,
  { endOfTurn, report }: ContainedTurn,
): Promise<void> {
  reports ??= new (process.getBuiltinModule("node:async_hooks").AsyncLocalStorage)();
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
  process[change]("unhandledRejection", onUnhandled);
  process[change]("rejectionHandled", preventWarning);
}

function onUnhandled(reason: unknown): void {
  const report = process.versions.bun === undefined ? reports!.getStore() : latestReport;
  if (report !== undefined) return report(reason);
  if (process.listenerCount("unhandledRejection") > 1) return;
  // The runtime decides what happens without a listener.
  listen(false);
  void Promise.reject(reason);
}

/** Without a listener, Node warns when a reported promise is awaited after all. */
function preventWarning(): void {}
