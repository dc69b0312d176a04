/**
 * Keeps the unhandled rejections of certain user code from ending the process. Only an `unhandledRejection` listener
 * can do that, because muon cannot reach the promises of the user's own async functions.
 *
 * @module
 */

import type { AsyncLocalStorage } from "node:async_hooks";
import process from "node:process";
import { setImmediate } from "node:timers";
import { isCutStream } from "../../runtime/base/model/endless.ts";
import type { ContainedTurn } from "../../runtime/base/system/platform.ts";

type ReportRejection = ContainedTurn["report"];

/**
 * Marks the rejection listener of every copy of muon in the process. Without the mark, each copy would take the other's
 * listener for the user's, and leave the rejection to it.
 */
const MUON_LISTENER_MARK = Symbol.for("muon.rejectionListener");

const ignoredErrors = new WeakSet<object>();
let ignoredCount = 0;
let reportStorage: AsyncLocalStorage<ReportRejection> | undefined;
let latestReport: ReportRejection | undefined;
let activeContainments = 0;
let ignoresCutStreams = false;
let isListening = false;

/**
 * Implements `Platform.containRejections`. Bun does not reveal where a rejection comes from, so on Bun every rejection
 * in the same tick of the event loop is reported.
 */
export async function containRejections(
  work: () => void,
  { endOfTurn, report }: ContainedTurn,
): Promise<void> {
  reportStorage ??= new (process.getBuiltinModule("node:async_hooks").AsyncLocalStorage)();
  latestReport = report;
  activeContainments++;
  setListening(true);
  try {
    reportStorage.run(report, work);
    await endOfTurn();
  } finally {
    activeContainments--;
    setListening(needsListener());
  }
}

/**
 * Implements `IgnoresCutStreams`. The effect lasts for the life of the process, because a loop that is busy with a
 * stream's item may get the stream's error at any later time.
 */
export function ignoreCutStreams(): void {
  ignoresCutStreams = true;
  setListening(true);
}

/**
 * Keeps unhandled rejections with this `error` from ending the process. Returns a function that undoes this, and must
 * be called only once.
 */
export function ignoreRejection(error: unknown): () => void {
  ignoredErrors.add(Object(error));
  ignoredCount++;
  setListening(true);
  return () => {
    ignoredErrors.delete(Object(error));
    ignoredCount--;
    setListening(needsListener());
  };
}

function needsListener(): boolean {
  return ignoresCutStreams || activeContainments > 0 || ignoredCount > 0;
}

function setListening(shouldListen: boolean): void {
  if (shouldListen === isListening) return;
  isListening = shouldListen;
  const method = shouldListen ? "on" : "off";
  process[method]("unhandledRejection", Object.assign(onUnhandled, { [MUON_LISTENER_MARK]: true }));
  process[method]("rejectionHandled", preventWarning);
}

function onUnhandled(reason: unknown): void {
  if (isCutStream(reason) || ignoredErrors.has(reason as object)) return;
  const report = process.versions.bun === undefined ? reportStorage?.getStore() : latestReport;
  if (activeContainments > 0 && report !== undefined) return report(reason);
  if (process.listeners("unhandledRejection").some((listener) => !(MUON_LISTENER_MARK in listener))) return;
  // Remove muon's listener and reject again, so that the runtime applies its default behavior.
  setListening(false);
  void Promise.reject(reason);
  // Restore the listener afterwards, because the process may survive the rejection.
  if (ignoresCutStreams || ignoredCount > 0) setImmediate(() => setListening(needsListener()));
}

/**
 * An empty `rejectionHandled` listener. Without a listener, Node warns when a promise that was reported as unhandled is
 * awaited later.
 */
function preventWarning(): void {}
