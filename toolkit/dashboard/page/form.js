/**
 * Form fields made from JSON Schema. A form's state is only the texts that the user has typed. Values are derived from
 * the texts and never written back, so neither a key nor a new schema changes a field.
 *
 * @module
 */

import { useKeptState } from "./kept_state.js";
import { html } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Schema */

/**
 * @typedef {object} Place A value's place in a form.
 * @property {string} name Unique in the page.
 * @property {unknown} label
 * @property {Schema | undefined} schema
 * @property {Schema} root The schema or document in which references are resolved.
 * @property {boolean} isRequired
 * @property {boolean} [needsText] Whether the empty text is no value here, as in a path.
 * @property {number} [depth]
 * @property {boolean} [isInOptional] Whether an object around the value may be left out.
 * @property {boolean} [isUnused] Whether such an object is empty, so that its fields need no text.
 */

/**
 * @typedef {object} Field
 * @property {any} value For `JSON.stringify`. It is `undefined` if it is left out.
 * @property {boolean} isFilled Whether a control has a text, or another choice than its first one.
 * @property {unknown} view
 */

/** The deepest level of nested objects that gets form fields. Deeper objects are edited as JSON. */
const MAX_FIELD_DEPTH = 4;
const INTEGER_PATTERN = /^ *-?(0|[1-9]\d*) *$/;
const NUMBER_PATTERN = /^ *-?((0|[1-9]\d*)(\.\d+)?|\.\d+)(e[+-]?\d+)? *$/i;
/** What an empty field can stand for, by its label. */
const EMPTY_VALUES = /** @type {Schema} */ ({ "left out": undefined, null: null, "empty text": "" });
const JSON_HINT = 'JSON, with texts in "quotes"';
const COLLECTION_HINTS = /** @type {Schema} */ ({
  Set: 'a set, as a JSON list such as ["a", "b"]',
  Map: 'a map, as JSON such as {"a": 1}, or as pairs such as [[1, "a"]]',
});
const FORMAT_HINTS = /** @type {Schema} */ ({
  Date: "such as 2030-01-31 or 2030-01-31T12:00:00Z",
  Uint8Array: "base64, or a file",
});

/**
 * Parses JSON so that `JSON.stringify` later writes large integers with all their digits. Returns `undefined` for an
 * empty text. Throws for a number such as `1e999`, which would be written as `null`.
 *
 * @param {string} text
 */
export function parseJsonExactly(text) {
  const { parse, rawJSON } = /** @type {any} */ (JSON);
  /** @type {(key: string, value: unknown, context: { source: string }) => unknown} */
  const preserveLargeIntegers = (_, value, context) => {
    if (value === Infinity || value === -Infinity) throw new RangeError(`${context.source} is too large.`);
    return Number.isInteger(value) && !Number.isSafeInteger(value) ? rawJSON(context.source) : value;
  };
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
function simplifySchema(schema = {}, root) {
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
 * A hook that keeps the texts of a form, also while another page is shown.
 *
 * @param {string} form Tells the form from all others.
 * @returns {(place: Place) => Field}
 */
export function useFields(form) {
  const [texts, setTexts] = useKeptState(`texts of ${form}`, {});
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
  const { name, label, root, depth = 0, needsText, isInOptional, isUnused } = place;
  const schema = simplifySchema(place.schema, root);
  const isRequired = place.isRequired && schema.default === undefined;
  const emptyChoices = [
    ...isRequired ? [] : ["left out"],
    ...schema.nullable ? ["null"] : [],
    ...schema.type === "string" && !(needsText || schema.minLength || schema.enum || schema.format)
      ? ["empty text"]
      : [],
  ];
  const emptyName = `${name} if empty`;
  const emptyChoice = emptyChoices.includes(texts[emptyName]) ? texts[emptyName] : emptyChoices[0];
  const isEmptyChosen = emptyChoice !== emptyChoices[0];
  const emptySelect = schema.nullable && emptyChoices.length > 1 && html`
    <select aria-label="If empty" value=${emptyChoice}
      onInput=${(/** @type {any} */ { target }) => setText(emptyName, target.value)}>
      ${emptyChoices.map((each) => html`<option value=${each}>if empty: ${each}</option>`)}
    </select>
  `;
  const title = html`${label}${!isRequired && html`<small>${" "}optional</small>`}`;

  if (schema.properties && depth < MAX_FIELD_DEPTH) {
    const fieldsWith = (/** @type {boolean | undefined} */ isUnused) =>
      Object.keys(schema.properties).map((key) => {
        const inner = {
          // Escape the separator, so that each place has a name of its own.
          name: `${name}-${key.replaceAll("-", "%")}`,
          label: key,
          schema: schema.properties[key],
          root,
          isRequired: schema.required?.includes(key),
          depth: depth + 1,
          isInOptional: isInOptional || emptyChoice !== undefined,
          isUnused,
        };
        return { key, ...fieldAt(inner, texts, setText) };
      });
    let fields = fieldsWith(isUnused);
    const isFilled = fields.some((field) => field.isFilled);
    const isEmpty = emptyChoice !== undefined && !isFilled;
    if (isEmpty && !isUnused) fields = fieldsWith(true);
    const views = [...fields.map(({ view }) => view), emptySelect];
    const entries = fields.filter(({ value }) => value !== undefined).map(({ key, value }) => [key, value]);
    return {
      value: isEmpty ? EMPTY_VALUES[emptyChoice] : Object.fromEntries(entries),
      isFilled: isFilled || isEmptyChosen,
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
  const text = texts[name] ?? textOf(suggestion) ?? "";
  const options = choices && [["", ""], ...choices.map((each) => [textOf(each), String(each)])];
  let value, problem = "";
  try {
    if (text === "") value = EMPTY_VALUES[emptyChoice];
    else if (options?.every(([each]) => each !== text)) {
      // Keep a choice that a new schema lacks, because the default must not take its place unasked.
      options.push([text, `${text}, gone`]);
      problem = "This choice does not exist any more.";
    } else if (pattern) value = parseNumber(text, pattern);
    else value = isText && !choices ? text : parseJsonExactly(text);
  } catch (error) {
    problem = error instanceof SyntaxError ? `This is not JSON: ${error.message}` : error.message;
  }
  const id = `field-${name}`;
  const isJson = !(choices || isText || pattern);
  const hasLines = isText && (`${name} has lines` in texts || text.includes("\n"));
  // Turn the field into a text area when several lines are pasted, because an `input` would join them.
  const keepLines = (/** @type {any} */ event) => {
    const { data, target: { selectionStart, selectionEnd } } = event;
    if (type !== "string" || !/[\r\n]/.test(data)) return;
    event.preventDefault();
    const beforeCaret = text.slice(0, selectionStart) + data.replace(/\r\n?/g, "\n");
    setText(name, beforeCaret + text.slice(selectionEnd));
    setText(`${name} has lines`, "");
    requestAnimationFrame(() => {
      const area = /** @type {HTMLTextAreaElement} */ (document.getElementById(id));
      area.focus();
      area.setSelectionRange(beforeCaret.length, beforeCaret.length);
    });
  };
  const formatHint = isJson ? COLLECTION_HINTS[type] ?? JSON_HINT : FORMAT_HINTS[type] ?? rangeHintOf(schema);
  const hint = [schema.description, formatHint].filter(Boolean).join("; ");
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
      ${options
        ? html`
          <select ...${control}>
            ${options.map(([each, label]) => html`<option value=${each}>${label}</option>`)}
          </select>
        `
        : !isJson && !hasLines
        ? html`<input type="text" onbeforeinput=${keepLines} ...${control} />`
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
  return { value, isFilled: text !== "" || isEmptyChosen, view };
}

/**
 * Returns the number that a text stands for, or throws an error that says what to type.
 *
 * @param {string} text
 * @param {RegExp} pattern
 */
function parseNumber(text, pattern) {
  const isDecimal = pattern === NUMBER_PATTERN;
  if (!pattern.test(text)) throw new Error(`Enter a number such as ${isDecimal ? 19.99 : 42}.`);
  // The node would read these digits as a bigint.
  if (isDecimal && INTEGER_PATTERN.test(text) && !Number.isSafeInteger(Number(text))) {
    throw new Error("A number cannot hold so many digits. Enter a large one as 1.5e20.");
  }
  return parseJsonExactly(text.replace(/(?<!\d)\./, "0."));
}

/**
 * Returns what a required field shows at first: an example, the first choice, or an empty list or object.
 *
 * @param {Schema} schema
 * @param {unknown[] | undefined} choices
 */
function suggestionOf({ type, examples, const: only }, choices) {
  return examples?.[0] ?? only ?? choices?.[0] ?? /** @type {Schema} */ ({ array: [], object: {} })[type];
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
