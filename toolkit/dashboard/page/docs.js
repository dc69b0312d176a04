/**
 * The `/docs` page of `muon api`. It lists the operations in `/openapi.json`, each with a form for calling it.
 *
 * @module
 */

import { Field, Fields, initialValueOf, simplifySchema } from "./form.js";
import { html, render, useState } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Json */
/** @typedef {{ verb: string, path: string, operation: Json, root: Json }} Endpoint */
/** @typedef {{ status: string, text: string, isError: boolean, file?: { url: string, name: string } }} Result */

/** The most characters of a response that are shown. */
const MAX_SHOWN_LENGTH = 100_000;

/** @param {{ document: Json, initialToken: string }} props */
function Docs({ document, initialToken }) {
  const [token, setToken] = useState(initialToken);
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
  const jsonContent = requestBody?.content["application/json"];
  const body = jsonContent && simplifySchema(jsonContent.schema, root);
  const takesFile = requestBody !== undefined && jsonContent === undefined;
  const schemaOf = (/** @type {Json} */ parameter) =>
    parameter.schema ?? parameter.content?.["application/json"]?.schema;
  const fields = {
    type: "object",
    properties: Object.fromEntries(
      parameters.map((/** @type {Json} */ parameter) => [parameter.name, schemaOf(parameter)]),
    ),
    required: parameters.filter((/** @type {Json} */ parameter) => parameter.required).map((
      /** @type {Json} */ parameter,
    ) => parameter.name),
  };
  const [parameterValues, setParameterValues] = useState(() => initialValueOf(fields, root));
  const [bodyValue, setBodyValue] = useState(() => body && initialValueOf(body, root));
  const [result, setResult] = useState(/** @type {Result | undefined} */ (undefined));
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    setResult({ status: "waiting for the response", text: "", isError: false });
    const url = requestUrlOf(path, parameters, /** @type {Json} */ (parameterValues));
    setResult(await sendRequest(url, { verb, body: bodyValue, token }));
  };
  const hasFields = body?.type === "object" && body.properties !== undefined;
  return html`
    <details class="operation">
      <summary><b>${verb}</b> <code>${path}</code> <small>${summary}</small></summary>
      <form onSubmit=${send}>
        <${Fields} name=${operationId} schema=${fields} root=${root} value=${parameterValues} onChange=${setParameterValues} />
        ${body &&
          (hasFields
            ? html`<${Fields} name=${`${operationId}-body`} schema=${body} root=${root} value=${bodyValue} onChange=${setBodyValue} />`
            : html`
              <${Field} name=${`${operationId}-body`} label="body" schema=${body} root=${root} value=${bodyValue}
                isRequired=${true} onChange=${setBodyValue} />
            `)}
        ${takesFile && html`
          <div class="field">
            <label for=${`${operationId}-file`}>body</label>
            <input id=${`${operationId}-file`} type="file"
              onChange=${(/** @type {any} */ event) => setBodyValue(event.target.files[0])} />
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

/** @param {string} path @param {readonly Json[]} parameters @param {Json} parameterValues */
function requestUrlOf(path, parameters, parameterValues) {
  const query = new URLSearchParams();
  let filledPath = path;
  for (const { name, in: location } of parameters) {
    const value = parameterValues[name];
    if (value === undefined) continue;
    if (location === "path") filledPath = filledPath.replace(`{${name}}`, encodeURIComponent(value));
    else query.append(name, typeof value === "object" ? JSON.stringify(value) : value);
  }
  return query.size === 0 ? filledPath : `${filledPath}?${query}`;
}

/**
 * @param {string} url
 * @param {{ verb: string, body: unknown, token: string }} options
 * @returns {Promise<Result>}
 */
async function sendRequest(url, { verb, body, token }) {
  try {
    const isFile = body instanceof File;
    // Use a relative URL, because a proxy may serve the gateway under a path prefix.
    const response = await fetch(serverUrl + url, {
      method: verb,
      headers: {
        ...(body !== undefined &&
          { "content-type": isFile ? body.type || "application/octet-stream" : "application/json" }),
        ...(token === "" ? {} : { authorization: `Bearer ${token}` }),
      },
      ...(body !== undefined && { body: isFile ? body : JSON.stringify(body) }),
      signal: AbortSignal.timeout(30_000),
    });
    const file = await downloadLinkOf(response);
    return {
      status: `${verb} ${url}: ${response.status}`,
      text: file === undefined ? await readResponseText(response) : "",
      isError: !response.ok,
      ...(file && { file }),
    };
  } catch (error) {
    return { status: `${verb} ${url}: ${/** @type {Error} */ (error).message}`, text: "", isError: true };
  }
}

/**
 * Returns a download link for a response that has a file name or is not text. Returns `undefined` for any other
 * response.
 *
 * @param {Response} response
 */
async function downloadLinkOf(response) {
  const disposition = response.headers.get("content-disposition") ?? "";
  const [, encodedFileName, plainFileName] =
    /filename\*=UTF-8''(\S+)|filename="([^"]+)"$/.exec(disposition) ?? [];
  const fileName = encodedFileName === undefined ? plainFileName : decodeURIComponent(encodedFileName);
  if (fileName === undefined && /^text\/|json|^$/.test(response.headers.get("content-type") ?? "")) {
    return undefined;
  }
  // Replace the content type. With its original type, a file that someone uploaded could be opened as a page of this
  // origin.
  const content = new Blob([await response.blob()], { type: "application/octet-stream" });
  return { url: URL.createObjectURL(content), name: fileName ?? "download" };
}

/**
 * Reads the text of a response. A stream that does not end is read only for the first few seconds.
 *
 * @param {Response} response
 */
async function readResponseText(response) {
  if (response.headers.get("content-type")?.startsWith("application/json")) {
    return JSON.stringify(await response.json(), null, 2).slice(0, MAX_SHOWN_LENGTH);
  }
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  const timer = setTimeout(() => reader?.cancel(), 5_000);
  let text = "";
  for (;;) {
    const { done = true, value = "" } = await reader?.read() ?? {};
    text += value;
    if (!done && text.length < MAX_SHOWN_LENGTH) continue;
    clearTimeout(timer);
    void reader?.cancel();
    return text;
  }
}

/**
 * Asks for the credentials that the gateway needs for the document.
 *
 * @param {{ problem: string }} props
 */
function Login({ problem }) {
  const submit = (/** @type {any} */ event) => {
    event.preventDefault();
    void show(event.target.elements.token.value);
  };
  return html`
    <main>
      <header class="top">
        <h1>API</h1>
        <form class="find" onSubmit=${submit}>
          <input name="token" type="password" aria-label="Key or token" placeholder="Key or token"
            autocomplete="off" />
          <button>Open</button>
        </form>
      </header>
      <p class="empty" role="alert">${problem}</p>
    </main>
  `;
}

/**
 * Loads the document and shows it, or shows why the gateway refuses it.
 *
 * @param {string} token
 */
async function show(token) {
  const response = await fetch("openapi.json", {
    headers: token === "" ? {} : { authorization: `Bearer ${token}` },
  });
  if (!response.ok) {
    const { detail = `HTTP ${response.status}` } = await response.json().catch(() => ({}));
    return render(html`<${Login} problem=${detail} />`, document.body);
  }
  /** @type {Json} */
  const openApiDocument = await response.json();
  serverUrl = openApiDocument.servers?.[0]?.url ?? ".";
  render(html`<${Docs} document=${openApiDocument} initialToken=${token} />`, document.body);
}

let serverUrl = ".";
await show("");
