/**
 * How a parent asks its child to stop on Windows, where every signal ends a process at once.
 *
 * The parent names a path in a variable. A child that can stop in order creates an empty file there, and stops when the
 * file is no longer empty. A file works between any two runtimes and languages, and leaves the child's stdin alone.
 *
 * @module
 */

/** The variable with the path. */
export const STOP_FILE = "MUON_PARENT_STOP_FILE";
