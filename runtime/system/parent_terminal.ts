/**
 * How a parent that copies its child's stderr to a terminal, as `muon dev` does, tells the child that a person reads it.
 *
 * @module
 */

/** The variable with the parent's process id. Grandchildren inherit the variable, but have another parent. */
export const PARENT_TERMINAL = "MUON_PARENT_TERMINAL";
