/**
 * Form fields made from JSON Schema.
 *
 * @module
 */

import { html } from "./preact.js";

/** @typedef {Readonly<Record<string, any>>} Schema */

/** The deepest level of nested objects that gets form fields. Deeper objects are edited as JSON. */
const MAX_FIELD_DEPTH = 4;

/**
 * Simplifies a schema for a form: resolves `$ref`, and reduces a union of one type and `null` to that type.
 *
 * @param {Schema | undefined} schema
 * @param {Schema} root
 * @returns {Schema}
 */
export function simplifySchema(schema = {}, root) {
  if (typeof schema.$ref === "string") {
    const path = schema.$ref.replace(/^#\/?/, "").split("/").filter(Boolean);
    return simplifySchema(path.reduce((at, key) => at?.[key], /** @type {any} */ (root)), root);
  }
  const unionMembers = schema.anyOf ?? schema.oneOf;
  if (!Array.isArray(unionMembers)) return schema;
  // Drop the choice `null`. For a form, `null` is the same as omitting an optional value.
  const nonNullChoices = unionMembers.filter((/** @type {Schema} */ each) => each.type !== "null");
  return nonNullChoices.length === 1
    ? { ...simplifySchema(nonNullChoices[0], root), ...omitKeys(schema, ["anyOf", "oneOf"]) }
    : schema;
}

/** @param {Schema} schema @param {readonly string[]} keys */
function omitKeys(schema, keys) {
  return Object.fromEntries(Object.entries(schema).filter(([key]) => !keys.includes(key)));
}

/**
 * Returns a field's initial value: the schema's default, an example, or the simplest value that fits the schema.
 *
 * @param {Schema | undefined} rawSchema
 * @param {Schema} root
 * @param {number} [depth]
 * @returns {unknown} `undefined` if the value is omitted.
 */
export function initialValueOf(rawSchema, root, depth = 0) {
  const schema = simplifySchema(rawSchema, root);
  const suggestedValue = schema.default ?? schema.examples?.[0] ?? schema.const ?? schema.enum?.[0];
  if (suggestedValue !== undefined) return suggestedValue;
  if (schema.type === "object" && schema.properties !== undefined && depth < MAX_FIELD_DEPTH) {
    const requiredNames = new Set(schema.required ?? []);
    const fields = Object.entries(schema.properties).map(([name, field]) => {
      const { default: value } = simplifySchema(field, root);
      return [name, requiredNames.has(name) ? initialValueOf(field, root, depth + 1) : value];
    });
    return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
  }
  if (schema.type === "integer" || schema.type === "number") {
    return Math.max(schema.minimum ?? 1, Math.min(1, schema.maximum ?? 1));
  }
  if (schema.type === "boolean") return false;
  if (schema.type === "array") return [];
  return schema.type === "string" ? "" : schema.type === "object" ? {} : undefined;
}

/**
 * A field for a value, with its label.
 *
 * @param {{
 *   name: string, label: string, schema: Schema, root: Schema, value: any, isRequired: boolean, depth?: number,
 *   onChange: (value: any) => void,
 * }} props
 */
export function Field({ name, label, schema: rawSchema, root, value, isRequired, depth = 0, onChange }) {
  const schema = simplifySchema(rawSchema, root);
  const { type, description } = schema;
  if (type === "object" && schema.properties !== undefined && depth < MAX_FIELD_DEPTH) {
    return html`
      <fieldset>
        ${label !== "" && html`<legend>${label}</legend>`}
        <${Fields} name=${name} schema=${schema} root=${root} value=${value} depth=${depth +
          1} onChange=${onChange} />
      </fieldset>
    `;
  }
  const hint = [description, rangeHintOf(schema)].filter(Boolean).join("; ");
  const id = `field-${name}`;
  const controlAttributes = {
    id,
    required: isRequired,
    "aria-describedby": hint === "" ? undefined : `${id}-hint`,
  };
  const handleChange = (/** @type {any} */ next) => onChange(next === "" && !isRequired ? undefined : next);
  let inputElement;
  if (schema.enum !== undefined) {
    inputElement = html`
      <select ...${controlAttributes} value=${JSON.stringify(value)}
        onChange=${(/** @type {any} */ event) =>
          onChange(event.target.value === "" ? undefined : JSON.parse(event.target.value))}>
        ${!isRequired && html`<option value=""></option>`}
        ${schema.enum.map((/** @type {unknown} */ each) =>
          html`
            <option key=${each} value=${JSON.stringify(each)} selected=${each === value}>${String(
              each,
            )}</option>
          `
        )}
      </select>
    `;
  } else if (type === "boolean") {
    inputElement = html`
      <input ...${controlAttributes} required=${false} type="checkbox" checked=${value === true}
        onChange=${(/** @type {any} */ event) => onChange(event.target.checked)} />
    `;
  } else if (type === "integer" || type === "number") {
    const limits = {
      min: meaningfulLimit(schema.minimum),
      max: meaningfulLimit(schema.maximum),
      step: type === "integer" ? 1 : "any",
    };
    inputElement = html`
      <input ...${controlAttributes} ...${limits} type="number" value=${value ?? ""}
        onInput=${(/** @type {any} */ event) =>
          onChange(event.target.value === "" ? undefined : event.target.valueAsNumber)} />
    `;
  } else if (schema.contentEncoding === "base64") {
    inputElement = html`
      <input ...${controlAttributes} type="file"
        onChange=${async (/** @type {any} */ { target: { files: [file] } }) =>
          onChange(file && await base64Of(file))} />
    `;
  } else if (type === "string") {
    const inputType = schema.format === "email" ? "email" : schema.format === "uri" ? "url" : "text";
    inputElement = html`
      <input ...${controlAttributes} type=${inputType} value=${value ?? ""} maxlength=${meaningfulLimit(
        schema.maxLength,
      )} autocomplete="off"
        spellcheck=${false} required=${isRequired && schema.minLength > 0}
        onInput=${(/** @type {any} */ event) => handleChange(event.target.value)} />
    `;
  } else {
    inputElement = html`<${JsonField} control=${controlAttributes} value=${value} onChange=${onChange} />`;
  }
  return html`
    <div class="field">
      <label for=${id}>${label}${!isRequired && html`<small> optional</small>`}</label>
      ${inputElement}
      ${hint !== "" && html`<small id=${`${id}-hint`}>${hint}</small>`}
    </div>
  `;
}

/**
 * Fields for the properties of an object.
 *
 * @param {{ name: string, schema: Schema, root: Schema, value: any, depth?: number, onChange: (value: any) => void }} props
 */
export function Fields({ name, schema, root, value, depth = 0, onChange }) {
  const requiredNames = new Set(schema.required ?? []);
  return Object.entries(schema.properties ?? {}).map(([key, field]) =>
    html`
      <${Field} key=${key} name=${`${name}-${key}`} label=${key} schema=${field} root=${root}
        value=${value?.[key]} depth=${depth}
        isRequired=${requiredNames.has(key) && simplifySchema(field, root).default === undefined}
        onChange=${(/** @type {any} */ next) => {
          const { [key]: _, ...others } = value ?? {};
          onChange(next === undefined ? others : { ...value, [key]: next });
        }} />
    `
  );
}

/**
 * A field whose value the user edits as JSON text.
 *
 * @param {{ control: object, value: unknown, onChange: (value: unknown) => void }} props
 */
export function JsonField({ control: controlAttributes, value, onChange }) {
  const text = value === undefined ? "" : JSON.stringify(value, null, 2);
  return html`
    <textarea ...${controlAttributes} rows=${Math.min(
      12,
      Math.max(2, text.split("\n").length),
    )} spellcheck=${false}
      onInput=${(/** @type {any} */ { target }) => {
        try {
          onChange(target.value.trim() === "" ? undefined : JSON.parse(target.value));
          target.setCustomValidity("");
        } catch (error) {
          target.setCustomValidity(`This is not JSON: ${error.message}`);
        }
      }}>${text}</textarea>
  `;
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

/**
 * Returns a limit, unless it is just the range of safe integers. Zod adds that range to schemas, and showing it helps
 * nobody.
 *
 * @param {number | undefined} limit
 */
function meaningfulLimit(limit) {
  return limit !== undefined && Math.abs(limit) < Number.MAX_SAFE_INTEGER ? limit : undefined;
}

/** @param {Schema} schema */
function rangeHintOf({ minimum, maximum, minLength, maxLength, format }) {
  const formatRange = (
    /** @type {number | undefined} */ from,
    /** @type {number | undefined} */ to,
    unit = "",
  ) => {
    const [min, max] = [meaningfulLimit(from), meaningfulLimit(to)];
    if (min !== undefined && max !== undefined) return `${min} to ${max}${unit}`;
    return min !== undefined ? `at least ${min}${unit}` : max !== undefined ? `at most ${max}${unit}` : "";
  };
  const unit = (meaningfulLimit(maxLength) ?? minLength) === 1 ? " character" : " characters";
  return formatRange(minimum, maximum) || formatRange(minLength, maxLength, unit) || format || "";
}
