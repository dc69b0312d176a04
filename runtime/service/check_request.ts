/**
 * How `muon check` asks a program for the problems of its start.
 *
 * @module
 */

/** What `muon check` asks of a program. */
export interface CheckRequest {
  /**
   * The variables that the start would have, in place of those of the process. `null` stands for an unset variable.
   * @default {only the code is checked}
   */
  readonly variables?: Readonly<Record<string, string | null>>;
}
