/**
 * The page `/docs` of `muon api`: what can be called, with a form for each, from `/openapi.json`.
 *
 * @module
 */

import { Field, Fields, initial, plain } from "./form.js";
import { html, render, useState } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Json */
/** @typedef {{ verb: string, path: string, operation: Json, root: Json }} Endpoint */
/** @typedef {{ status: string, text: string, isError: boolean, file?: { url: string, name: string } }} Result */

/** Most characters of a response that are shown. */
const SHOWN = 100_000;

/** @param {{ document: Json }} props */
function Docs({ document }) {
  const [token, setToken] = useState("");
  /** @type {readonly Endpoint[]} */
  const endpoints = Object.entries(document.paths).flatMap(([path, operations]) =>
    Object.entries(operations).map(([verb, operation]) => ({
      verb: verb.toUpperCase(),
      path,
      operation: /** @type {Json} */ (operation),
      root: document,
    }))
  );
  const services = [...new Set(endpoints.map(({ operation }) => operation.tags[0]))];
  return html`
    <main>
      <header class="top">
        <h1>${document.info.title === "muon" ? "API" : document.info.title}</h1>
        <p><a href="openapi.json">OpenAPI document</a></p>
        <form class="find" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
                    <input type="password" aria-label="Key or token" placeholder="Key or token" autocomplete="off" value=${token}
            onInput=${(/** @type {any} */ event) => setToken(event.target.value)} />
        </form>
      </header>
      ${services.length === 0 && html`<p class="empty">No method is served yet.</p>`}
      ${services.map((service) =>
        html`
          <section key=${service} class="panel" aria-label=${service}>
            <header><h2>${service}</h2></header>
            ${endpoints.filter(({ operation }) => operation.tags[0] === service).map((endpoint) =>
              html`<${Operation} key=${endpoint.operation.operationId} ...${endpoint} token=${token} />`
            )}
          </section>
        `
      )}
    </main>
  `;
}

/** @param {Endpoint & { token: string }} props */
function Operation({ verb, path, operation, root, token }) {
  const { operationId, summary, parameters = [], requestBody } = operation;
  const json = requestBody?.content["application/json"];
  const body = json && plain(json.schema, root);
  const takesFile = requestBody !== undefined && json === undefined;
  const schemaOf = (/** @type {Json} */ one) => one.schema ?? one.content?.["application/json"]?.schema;
  const fields = {
    type: "object",
    properties: Object.fromEntries(parameters.map((/** @type {Json} */ one) => [one.name, schemaOf(one)])),
    required: parameters.filter((/** @type {Json} */ one) => one.required).map((/** @type {Json} */ one) =>
      one.name
    ),
  };
  const [given, setGiven] = useState(() => initial(fields, root));
  const [sent, setSent] = useState(() => body && initial(body, root));
  const [result, setResult] = useState(/** @type {Result | undefined} */ (undefined));
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    setResult({ status: "waiting for the response", text: "", isError: false });
    const url = addressOf(path, parameters, /** @type {Json} */ (given));
    setResult(await call(url, { verb, body: sent, token }));
  };
  const hasFields = body?.type === "object" && body.properties !== undefined;
  return html`
    <details class="operation">
      <summary><b>${verb}</b> <code>${path}</code> <small>${summary}</small></summary>
      <form onSubmit=${send}>
        <${Fields} name=${operationId} schema=${fields} root=${root} value=${given} onChange=${setGiven} />
        ${body &&
          (hasFields
            ? html`<${Fields} name=${`${operationId}-body`} schema=${body} root=${root} value=${sent} onChange=${setSent} />`
            : html`
              <${Field} name=${`${operationId}-body`} label="body" schema=${body} root=${root} value=${sent}
                isRequired=${true} onChange=${setSent} />
            `)}
        ${takesFile && html`
          <div class="field">
            <label for=${`${operationId}-file`}>body</label>
            <input id=${`${operationId}-file`} type="file"
              onChange=${(/** @type {any} */ event) => setSent(event.target.files[0])} />
          </div>
        `}
        <div class="actions"><button class="main">Send</button></div>
        ${result && html`
          <p role="status" class=${result.isError ? "broken" : ""}>${result.status}</p>
          ${result.text !== "" && html`<pre tabindex="0">${result.text}</pre>`}
          ${result.file &&
            html`<p><a href=${result.file.url} download=${result.file.name}>Save ${result.file.name}</a></p>`}
        `}
      </form>
    </details>
  `;
}

/** @param {string} path @param {readonly Json[]} parameters @param {Json} given */
function addressOf(path, parameters, given) {
  const query = new URLSearchParams();
  let filled = path;
  for (const { name, in: place } of parameters) {
    const value = given[name];
    if (value === undefined) continue;
    if (place === "path") filled = filled.replace(`{${name}}`, encodeURIComponent(value));
    else query.append(name, typeof value === "object" ? JSON.stringify(value) : value);
  }
  return query.size === 0 ? filled : `${filled}?${query}`;
}

/**
 * @param {string} url
 * @param {{ verb: string, body: unknown, token: string }} how
 * @returns {Promise<Result>}
 */
async function call(url, { verb, body, token }) {
  try {
    const isFile = body instanceof File;
    // Relative, as a proxy may serve the gateway under a prefix.
    const response = await fetch(server + url, {
      method: verb,
      headers: {
        ...(body !== undefined &&
          { "content-type": isFile ? body.type || "application/octet-stream" : "application/json" }),
        ...(token === "" ? {} : { authorization: `Bearer ${token}` }),
      },
      ...(body !== undefined && { body: isFile ? body : JSON.stringify(body) }),
      signal: AbortSignal.timeout(30_000),
    });
    const file = await fileOf(response);
    return {
      status: `${verb} ${url}: ${response.status}`,
      text: file === undefined ? await textOf(response) : "",
      isError: !response.ok,
      ...(file && { file }),
    };
  } catch (error) {
    return { status: `${verb} ${url}: ${/** @type {Error} */ (error).message}`, text: "", isError: true };
  }
}

/** Reads a response that has the name of a file, or is no text. @param {Response} response */
async function fileOf(response) {
  const disposition = response.headers.get("content-disposition") ?? "";
  const [, encoded, plain] = /filename\*=UTF-8''(\S+)|filename="([^"]+)"$/.exec(disposition) ?? [];
  const name = encoded === undefined ? plain : decodeURIComponent(encoded);
  if (name === undefined && /^text\/|json|^$/.test(response.headers.get("content-type") ?? "")) {
    return undefined;
  }
  // With its own type, a file that someone has uploaded could be opened as a page of this origin.
  const content = new Blob([await response.blob()], { type: "application/octet-stream" });
  return { url: URL.createObjectURL(content), name: name ?? "download" };
}

/** Reads a response; of a stream that does not end, what comes in the first seconds. @param {Response} response */
async function textOf(response) {
  if (response.headers.get("content-type")?.startsWith("application/json")) {
    return JSON.stringify(await response.json(), null, 2).slice(0, SHOWN);
  }
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  const timer = setTimeout(() => reader?.cancel(), 5_000);
  let text = "";
  for (;;) {
    const { done = true, value = "" } = await reader?.read() ?? {};
    text += value;
    if (!done && text.length < SHOWN) continue;
    clearTimeout(timer);
    void reader?.cancel();
    return text;
  }
}

const response = await fetch("openapi.json");
/** @type {Json} */
const described = await response.json();
/** @type {string} */
const server = described.servers?.[0]?.url ?? ".";
render(html`<${Docs} document=${described} />`, document.body);
