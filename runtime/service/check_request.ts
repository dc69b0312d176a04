/**
 * How `muon check` asks a program for the problems of its start, and for replays of workflow runs.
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
  /**
   * Asks for replays instead of a description. Standard input has a JSON array of exported journals. The program prints
   * a line with this marker once it has read them, and then one for each journal, with a {@link ReplayResult} as JSON
   * after the marker. The marker sets these lines apart from what the program's own code prints.
   * @default {nothing is replayed}
   */
  readonly replayMarker?: string;
}

/** The result of the replay of one journal. */
export interface ReplayResult {
  /** Says that the code cannot continue the run, and why. @default {it can} */
  readonly problem?: string;
}
