/**
 * What `staticFiles` needs of the place that has the files.
 *
 * @module
 */

import type { BareAnswer } from "../../runtime/system/host.ts";
import type { Unrouted } from "../routing/handler.ts";

/** Hidden files such as `.env`, `..`, and the characters with which a name could become a path. */
export const FORBIDDEN_NAME: RegExp = /^\.(?!well-known$)|[/\\:\0]/;

/**
 * Responds with the file that has these names in its path, under the request's conditions and range. `undefined`: there
 * is no such file.
 */
export type Folder = (names: readonly string[], asked: Unrouted) => Promise<BareAnswer | undefined>;
