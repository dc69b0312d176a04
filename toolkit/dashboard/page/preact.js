/**
 * Exports Preact with tagged templates instead of JSX, because a browser cannot run JSX without a build step.
 *
 * @module
 */

import htm from "htm";
import { h } from "preact";

export { render } from "preact";
export { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";

/** Creates elements: `` html`<p class="a">${text}</p>` ``. */
export const html = htm.bind(h);
