/**
 * Receives the updates that the server sends each second, and notices when they stop.
 *
 * @module
 */

import { NO_RESPONSE, requestLines } from "./asked.js";
import { useEffect, useState } from "./preact.js";
import { applyUpdate } from "./state.js";

/** @import { State } from "./state.js" */

/** After this many ms without an update, the connection counts as lost. A frozen server does not close it. */
const MAX_SILENCE = 5_000;
const RECONNECT_DELAY = 1_000;

/**
 * A hook that returns the page's state, and reconnects after any failure. An `EventSource` would give up at a proxy's 502.
 *
 * @returns {{ state?: State, outage?: string }} `outage` says why the state is stale.
 */
export function useLiveState() {
  const [live, setLive] = useState(/** @type {{ state?: State, outage?: string }} */ ({}));
  useEffect(() => {
    (async () => {
      for (;;) {
        const connection = new AbortController();
        const watchSilence = () => setTimeout(() => connection.abort(), MAX_SILENCE);
        let timer = watchSilence();
        let outage = NO_RESPONSE;
        try {
          for await (const update of requestLines("-/live", undefined, connection.signal)) {
            clearTimeout(timer);
            timer = watchSilence();
            setLive(({ state }) => ({ state: applyUpdate(state, update) }));
          }
        } catch (error) {
          outage = error.message;
        }
        setLive(({ state }) => ({ state, outage }));
        await new Promise((resolve) => setTimeout(resolve, RECONNECT_DELAY));
      }
    })();
  }, []);
  return live;
}
