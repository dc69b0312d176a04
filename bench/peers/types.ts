/** The benchmark of the compiler, for tRPC and oRPC. A script in this folder makes the harness install the peers. */
import "../types/load.ts";
