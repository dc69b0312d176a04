/**
 * The `/docs` page of `muon api`. It lists the operations in `/openapi.json`, each with the login that it needs, its
 * responses, and a form for calling it.
 *
 * @module
 */

import { ActionButton, ignoreRepeatedPresses } from "./buttons.js";
import { bareToken, parseJsonExactly, targetOf, useFields } from "./form.js";
import { html, render, useState } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Json */
/** @typedef {{ verb: string, path: string, operation: Json, root: Json }} Endpoint */
/** @typedef {{ status: string, text?: string, isError?: boolean, file?: Json }} Result */

/** The most characters of a response that are shown. */
const MAX_SHOWN_LENGTH = 100_000;
/** A type shows this many levels of named schemas, and then only their names. */
const MAX_REFERENCE_DEPTH = 4;
const ERROR_REFERENCE = "#/components/schemas/Error";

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
      ${document.info.description && html`<p class="empty">${document.info.description}</p>`}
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
  const { operationId, summary, requestBody, responses, servers = root.servers } = operation;
  /** @type {readonly Json[]} The alternative sets of credentials. An empty set means that none are needed. */
  const security = operation.security ?? root.security ?? [];
  const schemes = root.components.securitySchemes;
  const logins = security.map((each) => Object.keys(each)).filter((names) => names.length > 0);
  // A credential in a header gets a field, unless the page's token is enough.
  const headerSchemes = logins.some((names) => names.every((name) => schemes[name].scheme === "bearer"))
    ? []
    : [...new Set(logins.flat())].map((name) => schemes[name]).filter((scheme) => scheme.in === "header");
  const fieldAt = useFields(`${verb} ${path}`);
  const parameters = [...operation.parameters ?? [], ...headerSchemes].map((parameter, at) => {
    const { name, in: place, required, description, content } = parameter;
    const schema = parameter.schema ?? content?.["application/json"].schema ?? { type: "string" };
    return {
      ...parameter,
      ...fieldAt({
        name: `${operationId}-${at}`,
        label: html`${name}<small>${" "}${place}</small>`,
        // A parameter is a text, in which `null` could not be told from the word.
        schema: {
          ...schema,
          ...description && { description },
          nullable: false,
        },
        root,
        isRequired: required,
        needsText: place === "path",
        depth: 1,
      }),
    };
  });
  const bodySchema = requestBody?.content["application/json"]?.schema;
  const body = bodySchema && fieldAt({
    name: `${operationId}-body`,
    label: "body",
    schema: bodySchema,
    root,
    isRequired: requestBody.required,
  });
  const [file, setFile] = useState(/** @type {File | undefined} */ (undefined));
  const [result, setResult] = useState(/** @type {Result | undefined} */ (undefined));
  const [running, setRunning] = useState(/** @type {AbortController | undefined} */ (undefined));
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const stop = new AbortController();
    setRunning(stop);
    setResult({ status: "waiting for the response" });
    // The server's URL is relative, because a proxy may serve the gateway under a path prefix.
    const server = servers?.[0].url ?? ".";
    const request = { verb, server, path, parameters, body: file ?? body?.value, token };
    await sendRequest(request, stop.signal, setResult);
    stop.abort(); // A response that was cut is still open.
    setRunning(undefined);
  };
  const onToggle = (/** @type {any} */ { target }) => {
    if (target.open) history.replaceState(null, "", anchorOf(operationId));
    else if (location.hash === anchorOf(operationId)) history.replaceState(null, "", "#");
  };
  const loginText = (/** @type {Json} */ set) =>
    Object.entries(set).map(([name, scopes]) => {
      const { scheme, in: place, name: key } = schemes[name];
      return `${scheme ?? `${place} ${key}`}${
        scopes.length > 0 ? ` with the scope ${scopes.join(", ")}` : ""
      }`;
    }).join(" and ") || "none";
  return html`
    <details class="operation" id=${operationId} onToggle=${onToggle}>
      <summary>
        <b>${verb}</b> <code>${path}</code> <small>${summary}</small>
        ${logins.length > 0 &&
          html`<small class="login">${
            logins.length < security.length ? "login optional" : "needs a login"
          }</small>`}
      </summary>
      <form onSubmit=${send}>
        <small>Login: ${security.map(loginText).join(", or ") || "none"}</small>
        ${parameters.map(({ view }) => view)}
        ${body?.view}
        ${requestBody && !body && html`
          <div class="field">
            <label for=${`${operationId}-file`}>body</label>
            <input id=${`${operationId}-file`} type="file"
              onChange=${(/** @type {any} */ event) => setFile(event.target.files[0])} />
          </div>
        `}
        <div class="actions">
          <${ActionButton} class="main" disabled=${running !== undefined}>Send<//>
          <${ActionButton} disabled=${running === undefined} action=${() => running?.abort()}>Stop<//>
        </div>
        ${result && html`
          <p role="status" class=${result.isError ? "broken" : ""}>${result.status}</p>
          ${result.text && html`<pre class="values" tabindex="0">${result.text}</pre>`}
          ${result.file &&
            html`<p><a href=${result.file.url} download=${result.file.name}>Save ${result.file.name}</a></p>`}
        `}
        <dl>
          ${body && html`
            <dt>Body</dt>
            <dd><code>${typeTextOf(bodySchema, root)}</code></dd>
          `}
          ${Object.entries(responses).map(([status, response]) => {
            const { description, content = {}, headers = {} } = response.$ref
              ? targetOf(response, root)
              : response;
            // Only the last row spells out the fields that all errors have.
            const named = response.$ref ? [] : [ERROR_REFERENCE];
            const [media] = Object.values(content);
            return html`
              <dt>${response.$ref ? "Other" : status}</dt>
              <dd>
                ${description} <small>${[...Object.keys(content), ...Object.keys(headers)].join(", ")}</small>
                ${media && html`<code>${typeTextOf(media.schema, root, named)}</code>`}
              </dd>
            `;
          })}
        </dl>
      </form>
    </details>
  `;
}

/** @param {string} operationId */
function anchorOf(operationId) {
  return `#${encodeURIComponent(operationId)}`;
}

/** Opens the operation that the address names. */
function openLinkedOperation() {
  for (const operation of document.querySelectorAll("details")) {
    if (anchorOf(operation.id) !== location.hash) continue;
    operation.open = true;
    operation.scrollIntoView();
  }
}

/**
 * Writes a schema like a TypeScript type, with descriptions as comments.
 *
 * @param {Json} schema
 * @param {Json} root
 * @param {readonly string[]} named The references that are shown only by their names.
 * @returns {string}
 */
function typeTextOf(schema, root, named = []) {
  const { $ref, type, format, properties, additionalProperties, required, items, prefixItems } = schema;
  const textOf = (/** @type {Json} */ part) => typeTextOf(part, root, named);
  if ($ref) {
    return named.includes($ref) || named.length > MAX_REFERENCE_DEPTH
      ? $ref.split("/").pop()
      : typeTextOf(targetOf(schema, root), root, [...named, $ref]);
  }
  const values = "const" in schema ? [schema.const] : schema.enum;
  if (values) return values.map((/** @type {unknown} */ each) => JSON.stringify(each)).join(" | ");
  const members = schema.anyOf ?? schema.oneOf ??
    (Array.isArray(type) && type.map((type) => ({ ...schema, type })));
  if (members) return members.map(textOf).join(" | ");
  if (schema.allOf) return schema.allOf.map(textOf).join(" & ");
  if (type === "array") {
    return prefixItems ? `[${prefixItems.map(textOf).join(", ")}]` : `Array<${textOf(items ?? {})}>`;
  }
  if (type !== "object") return type && format ? `${type} (${format})` : type ?? "any";
  if (!properties) return `Record<string, ${textOf(additionalProperties || {})}>`;
  const lines = Object.entries(properties).map(([name, field]) =>
    `\n${name}${required?.includes(name) ? "" : "?"}: ${textOf(field)}${
      field.description ? ` // ${field.description}` : ""
    }`
  );
  return `{${lines.join("").replaceAll("\n", "\n  ")}\n}`;
}

/**
 * Sends a request, and reports its result whenever more of it has arrived. Never rejects.
 *
 * @param {{ verb: string, server: string, path: string, parameters: readonly Json[], body: unknown, token: string }} request
 * @param {AbortSignal} signal
 * @param {(result: Result) => void} report
 */
async function sendRequest({ verb, server, path, parameters, body, token }, signal, report) {
  let url = path;
  /** @type {Response | undefined} */
  let response;
  let text = "";
  const statusWith = (note = "") => `${verb} ${url}: ${[response?.status, note].filter(Boolean).join(", ")}`;
  try {
    const query = new URLSearchParams();
    const headers = headersWith(token);
    const textOf = (/** @type {unknown} */ value) =>
      typeof value === "string" ? value : JSON.stringify(value);
    for (const { name, in: place, style, value } of parameters) {
      if (value === undefined) continue;
      const text = textOf(value);
      if (place === "header") setHeader(headers, name, text);
      else if (place === "path") {
        // A browser would resolve the dots, and call another route.
        if (/^\.\.?$/.test(text)) throw new Error(`${name} cannot be ${text}`);
        url = url.replace(`{${name}}`, encodeURIComponent(text));
      } else if (style !== "form") query.append(name, text);
      else for (const key in value) query.append(key, textOf(value[key]));
    }
    if (query.size > 0) url += `?${query}`;
    const isFile = body instanceof File;
    if (body !== undefined) {
      headers.set("content-type", isFile ? body.type || "application/octet-stream" : "application/json");
    }
    response = await fetch(server + url, {
      method: verb,
      headers,
      body: isFile ? body : JSON.stringify(body),
      signal,
    });
    const isError = !response.ok;
    const file = await downloadLinkOf(response);
    if (file !== undefined) return report({ status: statusWith(), isError, file });
    for await (const part of textPartsOf(response)) {
      text += part;
      if (text.length > MAX_SHOWN_LENGTH) {
        const status = statusWith(`cut after ${MAX_SHOWN_LENGTH} characters`);
        return report({ status, text: text.slice(0, MAX_SHOWN_LENGTH), isError });
      }
      report({ status: statusWith("receiving"), text, isError });
    }
    report({ status: statusWith(), text, isError });
  } catch (error) {
    const note = signal.aborted ? "stopped" : /** @type {Error} */ (error).message;
    report({ status: statusWith(note), text, isError: !signal.aborted });
  }
}

/** @param {string} token */
function headersWith(token) {
  const headers = new Headers();
  if (bareToken(token)) setHeader(headers, "authorization", `Bearer ${bareToken(token)}`);
  return headers;
}

/**
 * @param {Headers} headers
 * @param {string} name
 * @param {string} text
 */
function setHeader(headers, name, text) {
  if (/[^\t -ÿ]/.test(text)) {
    throw new Error(`the header ${name} can have only Latin characters, on one line`);
  }
  headers.set(name, text);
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
 * Yields the text of a response as it arrives. JSON comes whole, and indented.
 *
 * @param {Response} response
 * @returns {AsyncGenerator<string, void, void>}
 */
async function* textPartsOf(response) {
  if (/^application\/json(;|$)/.test(response.headers.get("content-type") ?? "")) {
    return yield JSON.stringify(parseJsonExactly(await response.text()), null, 2) ?? "";
  }
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) yield part.value;
}

/**
 * Asks for the credentials that the gateway needs for the document.
 *
 * @param {{ problem: string }} props
 */
function Login({ problem }) {
  const submit = (/** @type {any} */ event) => {
    event.preventDefault();
    show(event.target.elements.token.value).catch(({ message }) =>
      render(html`<${Login} problem=${message} />`, document.body)
    );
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
  const response = await fetch("openapi.json", { headers: headersWith(token) });
  if (!response.ok) {
    const { detail = `HTTP ${response.status}` } = await response.json().catch(() => ({}));
    return render(html`<${Login} problem=${detail} />`, document.body);
  }
  render(html`<${Docs} document=${await response.json()} initialToken=${token} />`, document.body);
  openLinkedOperation();
}

ignoreRepeatedPresses();
addEventListener("hashchange", openLinkedOperation);
await show("");
