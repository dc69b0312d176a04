/**
 * The HTTP routes of a service: those of its methods, and those of `service.app`.
 *
 * @module
 */

import { queryOf } from "./address.js";
import { useRequest } from "./asked.js";
import { html } from "./preact.js";
import { nodesOf } from "./state.js";
import { Table } from "./table.js";

/** @import { ServiceView } from "../internal/model.ts" */
/** @import { State } from "./state.js" */

/** @param {{ state: State, service: ServiceView }} props */
export function Routes({ state, service: { name, methods } }) {
  /** @type {{ value?: readonly string[] }} */
  const { value: appRoutes = [] } = useRequest(`-/routes${queryOf({ name })}`, {
    interval: Infinity,
    key: nodesOf(state, name).map(({ id }) => id).join(),
  });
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
