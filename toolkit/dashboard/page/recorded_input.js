/**
 * The field for editing a recorded input. It holds plain JSON text, because a form built from the schema could not send
 * an invalid input again.
 *
 * @module
 */

import { parseJsonExactly } from "./form.js";
import { html } from "./preact.js";

/** What the recorder writes in place of a credential or of bytes. */
const PLACEHOLDER_PATTERN = /\[(?:redacted|\d+ bytes)\]/;

/**
 * Returns the reason why a text must not be sent, or an empty string if it may be sent.
 *
 * @param {string} text
 * @param {boolean} isCut Whether the text is a truncated recording that the user has not edited yet.
 */
function problemOf(text, isCut) {
  const [placeholder] = PLACEHOLDER_PATTERN.exec(text) ?? [];
  if (placeholder !== undefined) return `Replace ${placeholder} with the value, which was not recorded.`;
  if (isCut) return "Complete the input, which was not recorded in full.";
  try {
    parseJsonExactly(text);
    return "";
  } catch (error) {
    return `This is not JSON: ${error.message}`;
  }
}

/** @param {{ text: string, isCut: boolean, onChange: (text: string) => void }} props */
export function RecordedInput({ text, isCut, onChange }) {
  const problem = problemOf(text, isCut);
  const validate = (/** @type {HTMLTextAreaElement | null} */ field) => field?.setCustomValidity(problem);
  return html`
    <div class="field">
      <label for="field-recorded">input</label>
      <textarea id="field-recorded" aria-describedby="field-recorded-hint" ref=${validate} spellcheck=${false}
        rows=${Math.min(12, text.split("\n").length + 1)} value=${text}
        onInput=${(/** @type {any} */ { target }) => onChange(target.value)} />
      <small id="field-recorded-hint">${problem ||
        "The call's token and other metadata were not recorded."}</small>
    </div>
  `;
}
