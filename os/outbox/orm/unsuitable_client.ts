/**
 * The error for a database client with which the outbox cannot work.
 *
 * @module
 */

import { underlyingClientOf } from "./layers.ts";

const CLIENT_REQUIREMENT_MESSAGE =
  "outbox needs a database of node:sqlite, bun:sqlite or better-sqlite3 from an open that is not async, " +
  "what postgres(url) returns, a Pool of pg, or a pool of mysql2. It also takes Drizzle on these clients and on PGlite, " +
  "TypeORM on PostgreSQL and MySQL, and Kysely and Prisma on PostgreSQL. For Kysely on MySQL or SQLite, write " +
  "outbox(client, { orm: db }). For another library on PostgreSQL, pass the option run. Asynchronous clients of SQLite, " +
  "such as @libsql/client, cannot have an outbox";

/**
 * Returns an error that names the classes of a database and of its client, and lists the clients that work.
 *
 * @param problem What is wrong with the client, as a clause: "it does not return bytes unchanged".
 */
export function unsuitableClient(database: unknown, problem: string, options?: ErrorOptions): TypeError {
  const classNamesText = [...new Set([database, underlyingClientOf(database)])].map(classNameOf).filter(
    Boolean,
  )
    .join(" on ");
  const clientDescription = classNamesText === "" ? "this client" : `the client ${classNamesText}`;
  return new TypeError(
    `The outbox cannot use ${clientDescription}, because ${problem}. An ${CLIENT_REQUIREMENT_MESSAGE}`,
    options,
  );
}

function classNameOf(value: unknown): string | undefined {
  const className: string | undefined = value?.constructor?.name;
  return className === "Object" || className === "Function" ? undefined : className;
}
