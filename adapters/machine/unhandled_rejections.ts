/**
 * Keeps the unhandled rejections of some user code from ending the process. Only a listener of the process can do that: the
 * promises of the user's own async functions are out of muon's reach.
 *
 * @module
 */

import type { AsyncLocalStorage } from "node:async_hooks";
import process from "node:process";
import { setImmediate } from "node:timers";
import { isCutStream } from "../../runtime/model/endless.ts";
import type { ContainedTurn } from "../../runtime/system/platform.ts";

type Report = ContainedTurn["report"];

/** Marks the listener of each copy of muon in the process. Otherwise each copy would leave a rejection to the other. */
const OWN_LISTENER = Symbol.for("muon.rejectionListener");

const ignoredErrors = new WeakSet<object>();
let ignoredCount = 0;
let reports: AsyncLocalStorage<Report> | undefined;
let latestReport: Report | undefined;
let openTurns = 0;
let ignoresCutStreams = false;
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
    openTurns--;
    listen(needsListener());
  }
}

/** See `IgnoresCutStreams`. It has no end, because a loop that is busy with an item gets its error at any later time. */
export function ignoreCutStreams(): void {
  ignoresCutStreams = true;
  listen(true);
}

/** Keeps unhandled rejections with an error from ending the process, until the returned function is called once. */
export function ignoreRejection(error: unknown): () => void {
  ignoredErrors.add(Object(error));
  ignoredCount++;
  listen(true);
  return () => {
    ignoredErrors.delete(Object(error));
    ignoredCount--;
    listen(needsListener());
  };
}

function needsListener(): boolean {
  return ignoresCutStreams || openTurns > 0 || ignoredCount > 0;
}

function listen(wanted: boolean): void {
  if (wanted === isListening) return;
  isListening = wanted;
  const change = wanted ? "on" : "off";
  process[change]("unhandledRejection", Object.assign(onUnhandled, { [OWN_LISTENER]: true }));
  process[change]("rejectionHandled", preventWarning);
}

function onUnhandled(reason: unknown): void {
  if (isCutStream(reason) || ignoredErrors.has(reason as object)) return;
  const report = process.versions.bun === undefined ? reports?.getStore() : latestReport;
  if (openTurns > 0 && report !== undefined) return report(reason);
  if (process.listeners("unhandledRejection").some((listener) => !(OWN_LISTENER in listener))) return;
  // The runtime decides what happens without a listener.
  listen(false);
  void Promise.reject(reason);
  // The process may survive that.
  if (ignoresCutStreams || ignoredCount > 0) setImmediate(() => listen(needsListener()));
}

/** Without a listener, Node warns when a reported promise is awaited after all. */
function preventWarning(): void {}
