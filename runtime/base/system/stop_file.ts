/**
 * How a parent process asks its child to stop on Windows, where every signal kills a process immediately.
 *
 * The parent passes a file path in an environment variable. A child that supports a graceful stop creates an empty file
 * at that path, and stops when the file is no longer empty. A file works between any two runtimes and languages, and
 * does not interfere with the child's stdin.
 *
 * @module
 */

/** The environment variable with the path of the stop file. */
export const STOP_FILE = "MUON_PARENT_STOP_FILE";
