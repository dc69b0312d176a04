/**
 * The tuned numbers of the queue against overload, each with its reason. All times are in ms. `bench/overload.ts`
 * shows what a change does to peaks, and to calls that are not their cause.
 *
 * @module
 */

// The event loop, and how it is divided (`loop_watch.ts`, `slices.ts`).

/** Time between two looks at the event loop. A timer cannot measure less: those of Windows are up to 16 ms late. */
export const LOOK = 20;
/** The event loop counts as blocked if a look is so late. Less may be the timer's own error. */
export const LONG_TURN = 20;
/** How long the loop is watched after a call has arrived, if handlers still run. Open streams must not keep a timer busy. */
export const WATCH = 2_000;
/** How long handlers have the thread before the node reads its sockets again. Each pause costs about 3 % of this. */
export const SLICE = 20;
/** A turn between two slices that takes this long counts as other work of the program. Reading sockets takes less. */
export const OTHER_WORK = 5;
/** The next slice is this many times as long as such work, so that handlers keep most of the thread. */
export const SLICE_PER_WORK = 4;
/** Longest slice. A health check must still be answered within a second. */
export const LONGEST_SLICE = 400;
/** Longest time between two slices while calls arrive, so that a flood of calls cannot starve the handlers. */
export const LONGEST_READING = 100;
/**
 * Turns of the event loop after each {@link SLICE} of handlers. While it has other work, Deno polls its sockets only in
 * every 61st turn, and a request over HTTP needs several polls.
 */
export const READING_TURNS = 64;
/**
 * Node accepts one connection in a turn, so callers can pile up although no turn is long. While calls arrive without a
 * `gap`, a call therefore goes through a slice once in `every` ms. If it takes `costly` ms, the node reads its sockets.
 */
export const PROBE = { gap: 50, every: 250, costly: 1 };
/** Range of the limit on the calls that start in a turn. Tasks that come after the end of the slice are wasted. */
export const CALLS_OF_TURN = { fewest: 16, most: 4_096 };

// The calls that wait (`call_queue.ts`, `waiting_calls.ts`).

/** Most memory of the waiting calls, in bytes. It holds 30 inputs of the largest default size. */
export const MAX_WAITING_BYTES: number = 128 * 1_048_576;
/** What a waiting call counts besides its input, in bytes. It limits the number of small calls to 65,536. */
export const BYTES_OF_CALL = 2_048;
/** Time between two checks of all waiting calls, which are costly. The oldest calls are checked before each slice. */
export const SWEEP = 100;
/**
 * Time after which a waiting call loses its place if its caller has left or its deadline has passed. Until then the
 * handler runs as on an idle node: a program may give a call a very short timeout. Over HTTP, watching a caller is also costly.
 */
export const WATCHED_AFTER = 100;
/** Under overload, a call is refused when only this share of its timeout is left. Its caller needs it for another node. */
export const RESERVE = 0.25;
/** A caller's timer starts before the deadline here does. Leaving within this share of the timeout counts as a miss. */
export const HEAD_START = 0.1;
/** A call that has waited for this share of its timeout passes calls of other methods that have more time. It needs the rest. */
export const URGENT = 0.5;
/** How many newer calls start first for each oldest call that is lost. With few, most calls would still start too late. */
export const OVERTAKERS = 8;
/** Most calls that start before the oldest call does, so that no call waits for ever. */
export const MOST_OVERTAKERS = 128;
/**
 * An overload lasts if the backlog has grown again after each of so many `steps` of at least `step` ms. A burst, or a few
 * of them, must not count, because their calls can keep their order (`call_order.ts`).
 */
export const LASTING = { step: 500, steps: 4 };
/** In a lasting overload, calls overtake the orphans of their connection once a method has so many. Fewer cost little. */
export const MANY_ORPHANS = 8;
/** Among so many connections, a caller that replaces its only call still keeps its order. With many, none would be answered. */
export const FEW_CONNECTIONS = 8;

// Work after I/O (`pacer.ts`, `thread_cost.ts`).

/** The timeout that is assumed for calls without a deadline. Their callers often have a limit that the node cannot see. */
export const ASSUMED_TIMEOUT = 2_000;
/** So many calls of a method may always start together. Fewer would send ordinary traffic through the queue. */
export const FIRST_BATCH = 16;
/** After a long turn, so many times as many calls may start as before it. Unchecked, a tenfold peak grows each turn tenfold. */
export const GROWTH = 1.5;
/** A call that has run for once or twice this share of its timeout counts as merely waiting, like an idle stream. */
export const RECENT = 1 / 4;
/** Most work that paced calls start in advance. It bridges their I/O, and bounds the turn that they cause. */
export const WORK_AHEAD = 60;
/** It is at most this share of the calls' timeout, or short calls would miss it by their own batch. */
export const SHARE_OF_TIMEOUT = 1 / 16;
/** A method is surely a cause of a long turn if this share of it has passed between the ends of its handlers. */
export const CERTAIN_SHARE = 1 / 3;
/** Otherwise, so many calls must end for each that starts. In a peak, the ends lag by about two turns of growing size. */
export const ENDED_SHARE = 1 / 4;
/** If long turns follow each other for so long, a method that may not be their cause pauses. Each pause idles the thread. */
export const PAUSE_AFTER = 500;
/** Time after which a measurement of the cost has half of its weight. That spans several turns. */
export const HALF_LIFE = 500;
/** Long turns are remembered while the loop is idle for this `share` of their time, at `most`. It is idle during I/O, too. */
export const MEMORY = { share: 1 / 2, most: 1_000 };
/** Unless deadlines are missed, they are forgotten when calls have run for this share of their timeout without one. */
export const QUIET = 1 / 8;
