/**
 * The `/docs` page of `muon api`. It lists the operations in `/openapi.json`, each with the login that it needs, its
 * responses, and a form for calling it.
 *
 * @module
 */

import { ActionButton } from "./buttons.js";
import { bareToken, parseJsonExactly, targetOf, useFields } from "./form.js";
import { html, render, useState } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Json */
/** @typedef {{ verb: string, path: string, operation: Json, root: Json }} Endpoint */
/** @typedef {{ status: string, text?: string, isError?: boolean, isPending?: boolean, file?: Json }} Result */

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
  const fieldAt = useFields();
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
          ...place === "path" && { minLength: 1 },
          ...schema,
          ...description && { description },
          nullable: false,
        },
        root,
        isRequired: required,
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
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    setResult({ status: "waiting for the response", isPending: true });
    // The server's URL is relative, because a proxy may serve the gateway under a path prefix.
    const server = servers?.[0].url ?? ".";
    setResult(await sendRequest({ verb, server, path, parameters, body: file ?? body?.value, token }));
  };
  const loginText = (/** @type {Json} */ set) =>
    Object.entries(set).map(([name, scopes]) => {
      const { scheme, in: place, name: key } = schemes[name];
      return `${scheme ?? `${place} ${key}`}${
        scopes.length > 0 ? ` with the scope ${scopes.join(", ")}` : ""
      }`;
    }).join(" and ") || "none";
  return html`
    <details class="operation">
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
        <div class="actions"><${ActionButton} class="main" disabled=${result?.isPending}>Send<//></div>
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
 * @param {{ verb: string, server: string, path: string, parameters: readonly Json[], body: unknown, token: string }} request
 * @returns {Promise<Result>}
 */
async function sendRequest({ verb, server, path, parameters, body, token }) {
  let url = path;
  try {
    const query = new URLSearchParams();
    const headers = headersWith(token);
    const textOf = (/** @type {unknown} */ value) =>
      typeof value === "string" ? value : JSON.stringify(value);
    for (const { name, in: place, style, value } of parameters) {
      if (value === undefined) continue;
      const text = textOf(value);
      if (place === "header") headers.set(name, text);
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
    const response = await fetch(server + url, {
      method: verb,
      headers,
      body: isFile ? body : JSON.stringify(body),
      signal: AbortSignal.timeout(30_000),
    });
    const file = await downloadLinkOf(response);
    const text = file ? "" : await readResponseText(response);
    return { status: `${verb} ${url}: ${response.status}`, text, isError: !response.ok, file };
  } catch (error) {
    return { status: `${verb} ${url}: ${/** @type {Error} */ (error).message}`, isError: true };
  }
}

/** @param {string} token */
function headersWith(token) {
  return new Headers(bareToken(token) ? { authorization: `Bearer ${bareToken(token)}` } : {});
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
    return (JSON.stringify(parseJsonExactly(await response.text()), null, 2) ?? "").slice(
      0,
      MAX_SHOWN_LENGTH,
    );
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
  const response = await fetch("openapi.json", { headers: headersWith(token) });
  if (!response.ok) {
    const { detail = `HTTP ${response.status}` } = await response.json().catch(() => ({}));
    return render(html`<${Login} problem=${detail} />`, document.body);
  }
  render(html`<${Docs} document=${await response.json()} initialToken=${token} />`, document.body);
}

await show("");
