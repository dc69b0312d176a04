/**
 * Settings with which short processes need less CPU time.
 *
 * @module
 */

/**
 * The environment variables for processes that are short, and that together keep all cores busy. There, Bun's last
 * compiler and the threads of its garbage collector cost more time than they save. tsc, esbuild and several servers are
 * written in Go, and collect their garbage less often with a larger `GOGC`.
 */
export const FRUGAL: Readonly<Record<string, string>> = {
  BUN_JSC_useFTLJIT: "0",
  BUN_JSC_useConcurrentGC: "0",
  BUN_JSC_numberOfGCMarkers: "1",
  GOGC: "400",
};
