/**
 * How a process knows that `muon dev` has started it.
 *
 * @module
 */

/** The variable that `muon dev` sets for its processes. There, a page may be built after the start. */
export const UNDER_DEV = "MUON_UNDER_DEV";

/** The variable that `muon dev` sets for its gateway, which then prints its news as lines. */
export const HANDOVER = "MUON_API_HANDOVER";
