/**
 * The interface between `staticFiles` and a source of files.
 *
 * @module
 */

import type { BareAnswer } from "../../../runtime/base/http/host.ts";
import type { FileRequest } from "../../routing/handler.ts";

/**
 * Matches the path segments that are never served: hidden files such as `.env`, `..`, and names with characters that
 * could turn them into a path.
 */
export const FORBIDDEN_NAME: RegExp = /^\.(?!well-known$)|[/\\:\0]/;

/**
 * Responds with the file whose path has these segments, and applies the request's conditional and range headers.
 * Returns `undefined` if there is no such file.
 */
export type FileSource = (names: readonly string[], request: FileRequest) => Promise<BareAnswer | undefined>;
