/**
 * What the errors of MySQL and MariaDB mean.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { Failure } from "./errors.ts";

/** What to do about a server that logs statements instead of rows. */
export const BINLOG_ADVICE: string =
  "binlog_format is STATEMENT, with which the server refuses muon's writes, as they are READ COMMITTED. " +
  "Set binlog_format to ROW or MIXED";

/** Codes after which a write is certainly not committed: no table, a changed one, a conflict, a replica, an idle session. */
export const NOT_PERFORMED: RegExp = /^(1146|1615|1205|1213|1020|1290|1792|1836|4031)$/;

/** Source: {@link https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html | MySQL's error codes}. */
const FAILURES: readonly (readonly [RegExp, Failure | undefined])[] = [
  [NOT_PERFORMED, "unreachable"],
  // Too many connections, a shutdown, a failed commit, a killed session or statement, a changed table, a broken socket.
  [/^(1040|1203|1047|1053|1180|1317|1927|1969|3024|1412|115[89]|116[01])$/, "unreachable"],
  [/^(1045|1698|1862|1820|3118|4151|1130|3159)$|AUTH|PUBLIC_KEY/, "login"],
  [/^(1044|1142|1143|1227)$/, "denied"],
  [/^(1021|1114|1153|1226|1037|1038|1041)$/, "full"],
  [/^(1049|1665|1069|1117|1286)$|SSL|CERT/, "refused"],
  [/^\d/, undefined],
];

/** Returns why a request has failed, or `undefined` for an unexpected error of the server. */
export function failureOf(error: unknown): Failure | undefined {
  // A connection that is lost during the handshake has the code of any error of TLS.
  if (/ECONNRESET|EPIPE|disconnected before/.test(messageOf(error))) return "unreachable";
  const found = FAILURES.find(([pattern]) => pattern.test(codeOf(error)));
  return found === undefined ? "unreachable" : found[1];
}

/** Returns the number of a server's error, or the code of another. */
export function codeOf(error: unknown): string {
  const { errno, sqlState, code = "" } = Object(error);
  return String(sqlState === undefined ? code : errno);
}

/** Whether a login has failed because the server or the account has as many connections as it may. */
export function isConnectionLimit(error: unknown): boolean {
  return [1040, 1203, 1226].includes(Object(error).errno);
}

/** Whether a write has failed for the reason in {@link BINLOG_ADVICE}. */
export function needsRowLogging(error: unknown): boolean {
  return codeOf(error) === "1665";
}
