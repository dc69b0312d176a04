/**
 * Classifies the errors of MySQL and MariaDB.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { EngineFailure } from "../../../runtime/base/system/server_errors.ts";

/** The advice for a server whose binary log records statements instead of rows. */
export const BINLOG_ADVICE: string =
  "binlog_format is STATEMENT, with which the server refuses muon's writes, as they are READ COMMITTED. " +
  "Set binlog_format to ROW or MIXED";

/**
 * Matches the error codes after which a write is certainly not committed: a missing table, a changed table, a lock
 * conflict, a read-only replica, or a session that was closed for being idle.
 */
export const NOT_COMMITTED_CODES: RegExp = /^(1146|1615|1205|1213|1020|1290|1792|1836|4031)$/;

/** Source: {@link https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html | MySQL's error codes}. */
const FAILURE_BY_CODE: readonly (readonly [RegExp, EngineFailure | undefined])[] = [
  [NOT_COMMITTED_CODES, "unreachable"],
  // Too many connections, a shutdown, a failed commit, a killed session or statement, a changed table, a broken socket.
  [/^(1040|1203|1047|1053|1180|1317|1927|1969|3024|1412|115[89]|116[01])$/, "unreachable"],
  [/^(1045|1698|1862|1820|3118|4151|1130|3159)$|AUTH|PUBLIC_KEY/, "login"],
  [/^(1044|1142|1143|1227)$/, "denied"],
  [/^(1021|1114|1153|1226|1037|1038|1041)$/, "full"],
  [/^(1049|1665|1069|1117|1286)$|SSL|CERT/, "refused"],
  [/^\d/, undefined],
];

/** Returns why a request has failed, or `undefined` for an unexpected error of the server. */
export function failureOf(error: unknown): EngineFailure | undefined {
  // Check the message first: a connection that is lost during the handshake has the same code as any other TLS error.
  if (/ECONNRESET|EPIPE|disconnected before/.test(messageOf(error))) return "unreachable";
  const match = FAILURE_BY_CODE.find(([pattern]) => pattern.test(codeOf(error)));
  return match === undefined ? "unreachable" : match[1];
}

/** Returns the error number if the error comes from the server, and otherwise the error's `code`. */
export function codeOf(error: unknown): string {
  const { errno, sqlState, code = "" } = Object(error);
  return String(sqlState === undefined ? code : errno);
}

/** Whether a login has failed because the server or the account has reached its connection limit. */
export function isConnectionLimit(error: unknown): boolean {
  return [1040, 1203, 1226].includes(Object(error).errno);
}

/** Whether a write has failed for the reason in {@link BINLOG_ADVICE}. */
export function needsRowLogging(error: unknown): boolean {
  return codeOf(error) === "1665";
}
