/**
 * The tuning constants of the overload queue, each with its reason. All times are in ms. `bench/overload.ts` shows how
 * a change affects load peaks, and the calls that do not cause them.
 *
 * @module
 */

// Sampling the event loop and dividing its time (`loop_watch.ts`, `slices.ts`).

/**
 * Interval between two samples of the event loop's delay. A timer cannot measure shorter times, because timers on
 * Windows are up to 16 ms late.
 */
export const LOOP_SAMPLE_INTERVAL = 20;
/**
 * The event loop counts as blocked if a sample is at least this late. A shorter delay may be the timer's own
 * inaccuracy.
 */
export const LONG_TICK_THRESHOLD = 20;
/**
 * How long the event loop is still sampled after the last call has arrived, if handlers still run. The time is limited
 * so that open streams do not keep a timer busy.
 */
export const LOOP_SAMPLING_DURATION = 2_000;
/**
 * Length of a time slice: how long handlers get the thread before the node reads its sockets again. Each pause for
 * reading costs about 3 % of this time.
 */
export const SLICE_DURATION = 20;
/**
 * A tick of the event loop between two time slices counts as other work of the program if it takes at least this long.
 * Reading sockets takes less.
 */
export const OTHER_WORK_THRESHOLD = 5;
/**
 * The next time slice is this many times as long as the program's other work before it, so that handlers keep most of
 * the thread's time.
 */
export const SLICE_TO_OTHER_WORK_RATIO = 4;
/** Maximum length of a time slice. The limit ensures that a health check still gets its response within a second. */
export const MAX_SLICE_DURATION = 400;
/** Maximum time for reading sockets between two time slices, so that a flood of calls cannot starve the handlers. */
export const MAX_SOCKET_READING_TIME = 100;
/**
 * Number of event loop ticks that are left for reading sockets after each {@link SLICE_DURATION} of handler time. While Deno has
 * other work, it polls its sockets only in every 61st tick, and an HTTP request needs several polls.
 */
export const SOCKET_READING_TICKS = 64;
/**
 * Settings for detecting callers that pile up although no tick is long, because Node.js accepts only one connection per
 * tick. While calls arrive less than `gap` ms apart, one call is sent through a time slice every `every` ms. If that
 * call takes at least `costly` ms, the node pauses to read its sockets.
 */
export const BACKLOG_PROBE_TIMES = { gap: 50, every: 250, costly: 1 };
/**
 * Lower and upper bound for the number of calls that may start in one tick of the event loop. The number is limited
 * because tasks that run after the end of the time slice are wasted.
 */
export const CALLS_PER_TICK = { fewest: 16, most: 4_096 };

// Waiting calls (`call_queue.ts`, `waiting_calls.ts`).

/** Maximum memory of all waiting calls, in bytes. It is enough for 30 inputs of the default maximum size. */
export const MAX_WAITING_BYTES: number = 128 * 1_048_576;
/**
 * The memory that each waiting call is charged in addition to its input, in bytes. It limits the number of small
 * waiting calls to 65,536.
 */
export const CALL_OVERHEAD_BYTES = 2_048;
/**
 * Interval between two scans of all waiting calls for calls to refuse. A full scan is costly, so only the oldest calls
 * are checked before each time slice.
 */
export const FULL_SWEEP_INTERVAL = 100;
/**
 * How long a call must have waited before it is checked for a disconnected caller or a passed deadline. Until then its
 * handler runs as it would on an idle node, because a program may give a call a very short timeout. Over HTTP, watching
 * a caller is also costly.
 */
export const CANCELLATION_CHECK_DELAY = 100;
/**
 * Under overload, a call is refused when only this fraction of its timeout is left, so that its caller still has time
 * to try another node.
 */
export const RETRY_RESERVE_FRACTION = 0.25;
/**
 * If a caller disconnects when less than this fraction of the timeout is left, the call counts as having missed its
 * deadline. The caller's timer starts earlier than the server's.
 */
export const DEADLINE_MISS_FRACTION = 0.1;
/**
 * A call that has waited for this fraction of its timeout overtakes calls of other methods that have more time. It
 * needs the rest of its timeout to run.
 */
export const URGENT_WAIT_FRACTION = 0.5;
/**
 * Each time the oldest waiting call is refused, this many of the newest calls start first. With fewer, most calls would
 * still start too late.
 */
export const OVERTAKING_CALLS_PER_REFUSAL = 8;
/** Maximum number of newer calls that start before the oldest call, so that no call waits forever. */
export const MAX_OVERTAKING_CALLS = 128;
/**
 * An overload counts as sustained if the backlog has grown in more than `steps` time steps, each at least `step` ms
 * after the previous one. One burst or a few bursts must not count, because their calls can stay in order
 * (`call_order.ts`).
 */
export const SUSTAINED_OVERLOAD = { step: 500, steps: 4 };
/**
 * In a sustained overload, calls overtake the orphans (canceled calls) of their connection once a method has this many
 * orphans. Fewer orphans cost little time.
 */
export const MIN_ORPHANS_TO_OVERTAKE = 8;
/**
 * With up to this many connections, a caller that cancels and replaces its only call keeps the order of its calls even
 * under overload. With more connections, that would leave every caller without a response.
 */
export const MAX_CONNECTIONS_KEEPING_ORDER = 8;

// Work after I/O (`pacer.ts`, `thread_cost.ts`).

/**
 * The timeout that is assumed for calls without a deadline. Their callers often have a time limit that the node cannot
 * see.
 */
export const ASSUMED_TIMEOUT = 2_000;
/**
 * Number of calls of a method that may always start together. A lower number would send ordinary traffic through the
 * queue.
 */
export const MIN_BATCH_SIZE = 16;
/**
 * After a long tick of the event loop, at most this many times as many calls may start as ran in that tick. Without
 * this limit, a tenfold peak would make each tick ten times as long as the previous one.
 */
export const BATCH_GROWTH_FACTOR = 1.5;
/** A call that has run for one to two times this fraction of its timeout counts as only waiting, like an idle stream. */
export const RECENT_CALL_TIMEOUT_FRACTION = 1 / 4;
/**
 * Maximum thread time of the paced calls that are started in advance. Starting ahead keeps the thread busy during their
 * I/O, and the limit bounds the tick that they cause.
 */
export const MAX_WORK_AHEAD_TIME = 60;
/**
 * The work that is started in advance is also limited to this fraction of the calls' timeout. Otherwise calls with a
 * short timeout would miss it because of their own batch.
 */
export const WORK_AHEAD_TIMEOUT_FRACTION = 1 / 16;
/**
 * A method certainly contributes to a long tick if at least this fraction of the tick has passed between the ends of
 * its handlers.
 */
export const CERTAIN_CAUSE_FRACTION = 1 / 3;
/**
 * A cost estimate counts only if at least this many calls end for each call that starts. The ratio is low because, in a
 * peak, calls end about two ticks after they start, and the ticks are growing.
 */
export const MIN_ENDED_CALLS_RATIO = 1 / 4;
/**
 * If long ticks follow each other for this long, a method that is not proven to cause them pauses. Pauses should be
 * rare, because each leaves the thread idle.
 */
export const UNPROVEN_TIME_BEFORE_PAUSE = 500;
/** After this time in ms, a measurement of a call's cost counts half. It covers several slow ticks of the event loop. */
export const COST_HALF_LIFE = 500;
/**
 * Long ticks are remembered until the event loop has been idle for the fraction `share` of their length, but for at
 * most `most` ms. Short idle times do not count as recovery, because the loop is also idle during I/O.
 */
export const LONG_TICK_RETENTION = { share: 1 / 2, most: 1_000 };
/**
 * Long ticks are forgotten when calls have run for this fraction of their timeout without another long tick, unless
 * calls miss their deadlines.
 */
export const COST_RESET_TIMEOUT_FRACTION = 1 / 8;
