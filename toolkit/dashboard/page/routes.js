/**
 * The HTTP routes of a service: those of its methods, and those of `service.app`.
 *
 * @module
 */

import { html, useEffect, useState } from "./preact.js";
import { nodesOf } from "./state.js";
import { Table } from "./table.js";

/** @import { ServiceView } from "../model.ts" */
/** @import { State } from "./state.js" */

/** @param {{ state: State, service: ServiceView }} props */
export function Routes({ state, service: { name, methods } }) {
  const [appRoutes, setAppRoutes] = useState(/** @type {readonly string[]} */ ([]));
  useEffect(() => {
    let isActive = true;
    fetch(`-/routes?name=${encodeURIComponent(name)}`).then((response) => response.json()).then((found) => {
      if (isActive && Array.isArray(found)) setAppRoutes(found);
    }, () => {});
    return () => isActive = false;
  }, [nodesOf(state, name).map(({ id }) => id).join()]);
  const rows = [...methods, ...appRoutes.map((route) => ({ route, member: "" }))].flatMap(
    ({ route, member }) => {
      if (route === undefined) return [];
      const [httpMethod, ...path] = route.split(" ");
      return [{ verb: httpMethod, path: path.join(" "), member }];
    },
  ).sort((a, b) => a.path.localeCompare(b.path));
  if (rows.length === 0) return null;
  return html`
    <section class="panel routes">
      <header>
        <h2>Routes</h2>
      </header>
      <${Table} columns=${["Route", "Served by"]}>
        ${rows.map(({ verb: httpMethod, path, member }, at) =>
          html`
            <tr key=${at}>
              <td><code><b>${httpMethod}</b> ${path}</code></td>
              <td>${member === ""
                ? "service.app"
                : html`<a href=${`#/services/${name}/${member}`}>${member}</a>`}</td>
            </tr>
          `
        )}
      <//>
    </section>
  `;
}
