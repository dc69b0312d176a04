/**
 * Form fields made from JSON Schema. A form's state is only the texts that the user has typed. Values are derived from
 * the texts and never written back, so neither a key nor a new schema changes a field.
 *
 * @module
 */

import { html, useState } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Schema */

/**
 * @typedef {object} Place A value's place in a form.
 * @property {string} name Unique in the page.
 * @property {unknown} label
 * @property {Schema | undefined} schema
 * @property {Schema} root The schema or document in which references are resolved.
 * @property {boolean} isRequired
 * @property {number} [depth]
 * @property {boolean} [isInOptional] Whether an object around the value may be left out.
 * @property {boolean} [isUnused] Whether such an object is empty, so that its fields need no text.
 */

/** @typedef {{ value: any, view: unknown }} Field `value` is for `JSON.stringify`, and `undefined` if it is left out. */

/** The deepest level of nested objects that gets form fields. Deeper objects are edited as JSON. */
const MAX_FIELD_DEPTH = 4;
const INTEGER_PATTERN = /^ *-?(0|[1-9]\d*) *$/;
const NUMBER_PATTERN = /^ *-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)? *$/i;
/** What an empty field can stand for, by its label. */
const EMPTY_VALUES = /** @type {Schema} */ ({ "left out": undefined, null: null, "empty text": "" });
const FORMAT_HINTS = /** @type {Schema} */ ({
  Date: "such as 2030-01-31 or 2030-01-31T12:00:00Z",
  Uint8Array: "base64, or a file",
});

/**
 * Parses JSON so that `JSON.stringify` later writes large integers with all their digits. Returns `undefined` for an
 * empty text.
 *
 * @param {string} text
 */
export function parseJsonExactly(text) {
  const { parse, rawJSON } = /** @type {any} */ (JSON);
  /** @type {(key: string, value: unknown, context: { source: string }) => unknown} */
  const preserveLargeIntegers = (_, value, context) =>
    Number.isInteger(value) && !Number.isSafeInteger(value) ? rawJSON(context.source) : value;
  return text.trim() === "" ? undefined : parse(text, preserveLargeIntegers);
}

/** Returns a token without the quotes and the word `Bearer` with which people copy it. */
export function bareToken(/** @type {string} */ text) {
  return text.replace(/^[\s"']*(Bearer\s[\s"']*)?|[\s"',]*$/gi, "");
}

/**
 * Returns the target of a schema's `$ref`.
 *
 * @param {Schema} schema
 * @param {Schema} root
 * @returns {Schema}
 */
export function targetOf({ $ref }, root) {
  return $ref.split("/").slice(1).reduce(
    (/** @type {any} */ at, /** @type {string} */ key) => at?.[key],
    root,
  );
}

/**
 * Simplifies a schema for a form: resolves `$ref`, and reduces a union of one type and `null` to that type, with
 * `nullable`.
 *
 * @param {Schema | undefined} schema
 * @param {Schema} root
 * @returns {Schema}
 */
export function simplifySchema(schema = {}, root) {
  const { $ref, anyOf, oneOf, type, ...rest } = schema;
  if ($ref) return { ...simplifySchema(targetOf(schema, root), root), ...rest };
  /** @type {Schema[]} */
  const members = anyOf ?? oneOf ?? (Array.isArray(type) ? type.map((type) => ({ type })) : []);
  const others = members.filter(({ type }) => type !== "null");
  return others.length === 1
    ? { nullable: members.length > 1, ...simplifySchema(others[0], root), ...rest }
    : schema;
}

/**
 * A hook that keeps the texts of a form.
 *
 * @returns {(place: Place) => Field}
 */
export function useFields() {
  const [texts, setTexts] = useState({});
  return (place) =>
    fieldAt(place, texts, (name, text) => setTexts((before) => ({ ...before, [name]: text })));
}

/**
 * Returns the value and the controls for a place. While a text is not valid, the browser refuses to submit the form.
 *
 * @param {Place} place
 * @param {Readonly<Record<string, string>>} texts What the user has typed, by the name of the place.
 * @param {(name: string, text: string) => void} setText
 * @returns {Field}
 */
export function fieldAt(place, texts, setText) {
  const { name, label, root, depth = 0, isInOptional, isUnused } = place;
  const schema = simplifySchema(place.schema, root);
  const isRequired = place.isRequired && schema.default === undefined;
  const emptyChoices = [
    ...isRequired ? [] : ["left out"],
    ...schema.nullable ? ["null"] : [],
    ...schema.type === "string" && !(schema.minLength || schema.enum || schema.format) ? ["empty text"] : [],
  ];
  const emptyName = `${name} if empty`;
  const emptyChoice = emptyChoices.includes(texts[emptyName]) ? texts[emptyName] : emptyChoices[0];
  const emptySelect = schema.nullable && emptyChoices.length > 1 && html`
    <select aria-label="If empty" value=${emptyChoice}
      onInput=${(/** @type {any} */ { target }) => setText(emptyName, target.value)}>
      ${emptyChoices.map((each) => html`<option value=${each}>if empty: ${each}</option>`)}
    </select>
  `;
  const title = html`${label}${!isRequired && html`<small>${" "}optional</small>`}`;

  if (schema.properties && depth < MAX_FIELD_DEPTH) {
    const isEmpty = emptyChoice !== undefined &&
      !Object.keys(texts).some((key) => key.startsWith(`${name}-`) && texts[key]);
    const fields = Object.keys(schema.properties).map((key) => {
      const inner = {
        // Escape the separator, so that no name begins with that of a sibling.
        name: `${name}-${key.replaceAll("-", "%")}`,
        label: key,
        schema: schema.properties[key],
        root,
        isRequired: schema.required?.includes(key),
        depth: depth + 1,
        isInOptional: isInOptional || emptyChoice !== undefined,
        isUnused: isUnused || isEmpty,
      };
      return { key, ...fieldAt(inner, texts, setText) };
    });
    const views = [...fields.map(({ view }) => view), emptySelect];
    const entries = fields.filter(({ value }) => value !== undefined).map(({ key, value }) => [key, value]);
    return {
      value: isEmpty ? EMPTY_VALUES[emptyChoice] : Object.fromEntries(entries),
      view: depth === 0 ? views : html`<fieldset key=${name}><legend>${title}</legend>${views}</fieldset>`,
    };
  }

  const type = schema.contentEncoding === "base64" ? "Uint8Array" : schema["x-type"] ?? schema.type;
  const isText = type === "string" || type in FORMAT_HINTS;
  const pattern = type === "number" ? NUMBER_PATTERN : /^(integer|bigint)$/.test(type) && INTEGER_PATTERN;
  /** @type {unknown[] | undefined} */
  const choices = schema.enum ?? (type === "boolean" ? [false, true] : undefined);
  const textOf = (/** @type {unknown} */ value) => isText && !choices ? value : JSON.stringify(value);
  const suggestion = isRequired && !isInOptional && (choices || !schema.nullable)
    ? suggestionOf(schema, choices)
    : undefined;
  let text = texts[name] ?? textOf(suggestion) ?? "";
  if (choices && !choices.map(textOf).includes(text)) text = "";
  let value, problem = "";
  try {
    if (text === "") value = EMPTY_VALUES[emptyChoice];
    else if (pattern && !pattern.test(text)) {
      problem = `Enter a number such as ${type === "number" ? 19.99 : 42}.`;
    } else value = isText && !choices ? text : parseJsonExactly(text);
  } catch (error) {
    problem = `This is not JSON: ${error.message}`;
  }
  const id = `field-${name}`;
  const hint = [schema.description, FORMAT_HINTS[type] ?? rangeHintOf(schema)].filter(Boolean).join("; ");
  const control = {
    id,
    value: text,
    required: emptyChoice === undefined && !isUnused,
    placeholder: textOf(schema.default) ?? (emptyChoice === "null" ? "null" : undefined),
    autocomplete: "off",
    spellcheck: false,
    "aria-describedby": hint ? `${id}-hint` : undefined,
    ref: (/** @type {HTMLInputElement | null} */ element) => element?.setCustomValidity(problem),
    onInput: (/** @type {any} */ { target }) => setText(name, target.value),
  };
  // A number gets a text field, because a number field drops keys: it would turn 19,99 into 1999.
  const view = html`
    <div class="field" key=${name}>
      <label for=${id}>${title}</label>
      ${choices
        ? html`
          <select ...${control}>
            ${["", ...choices].map((each, at) =>
              html`<option value=${at > 0 ? textOf(each) : ""}>${String(each)}</option>`
            )}
          </select>
        `
        : isText || pattern
        ? html`<input type="text" ...${control} />`
        : html`<textarea rows=${Math.min(12, text.split("\n").length + 1)} ...${control} />`}
      ${type === "Uint8Array" && html`
        <input type="file" aria-label="File"
          onChange=${async (/** @type {any} */ { target: { files: [file] } }) =>
            setText(name, file ? await base64Of(file) : "")} />
      `}
      ${emptySelect}
      ${hint && html`<small id=${`${id}-hint`}>${hint}</small>`}
    </div>
  `;
  return { value, view };
}

/**
 * Returns what a required field shows at first: an example, or the simplest value that fits the schema.
 *
 * @param {Schema} schema
 * @param {unknown[] | undefined} choices
 */
function suggestionOf({ type, examples, const: only, minimum = 1, maximum = 1 }, choices) {
  const number = Math.max(minimum, Math.min(1, maximum));
  return examples?.[0] ?? only ?? choices?.[0] ??
    /** @type {Schema} */ ({ integer: number, number, array: [], object: {} })[type];
}

/** @param {Blob} file @returns {Promise<string>} */
function base64Of(file) {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).replace(/^.*,/, ""));
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(file);
  });
}

/** @param {Schema} schema */
function rangeHintOf({ minLength, maxLength, minimum = minLength, maximum = maxLength, type, format = "" }) {
  // Zod adds the range of safe integers to schemas, and showing it helps nobody.
  const [hasMin, hasMax] = [minimum, maximum].map((limit) => Math.abs(limit) < Number.MAX_SAFE_INTEGER);
  const unit = type !== "string" ? "" : (maximum ?? minimum) === 1 ? " character" : " characters";
  if (hasMin && hasMax) return `${minimum} to ${maximum}${unit}`;
  return hasMin ? `at least ${minimum}${unit}` : hasMax ? `at most ${maximum}${unit}` : format;
}
