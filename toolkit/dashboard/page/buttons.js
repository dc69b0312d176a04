/**
 * The buttons that do something. One click or key has one effect.
 *
 * @module
 */

import { requestJson } from "./asked.js";
import { html, useLayoutEffect, useRef, useState } from "./preact.js";

/** Two presses of a key within this time, in ms, count as one, like a double click. */
const DOUBLE_PRESS_TIME = 500;

/** Makes the page ignore the repeats of a held or twice pressed key that submits a form or presses a button. */
export function ignoreRepeatedPresses() {
  /** @type {KeyboardEvent | undefined} */
  let previous;
  addEventListener("keydown", (event) => {
    const { key, repeat, timeStamp } = event;
    const target = /** @type {Element} */ (event.target);
    const isDouble = previous?.key === key && previous.target === target &&
      timeStamp - previous.timeStamp < DOUBLE_PRESS_TIME;
    previous = event;
    const isPress = key === "Enter"
      ? target.matches("input, select, button")
      : key === " " && target.matches("button");
    if (isPress && (repeat || isDouble)) event.preventDefault();
  });
}

/**
 * A button that is disabled until the promise of its action has settled. It ignores the second click of a double click,
 * also if the first click was on another button that it has replaced.
 *
 * @param {object} props All other properties become attributes.
 * @param {(event: MouseEvent) => unknown} [props.action] Without an action, the button submits its form.
 * @param {boolean} [props.disabled]
 * @param {unknown} props.children
 */
export function ActionButton({ action, disabled = false, children, ...attributes }) {
  const [isRunning, setRunning] = useState(false);
  const buttonRef = useRef(/** @type {HTMLElement | null} */ (null));
  const isDisabled = disabled || isRunning;
  // Only mark the button as disabled while it has the keyboard's focus, because a disabled element loses the focus.
  const keepsFocus = buttonRef.current?.matches(":focus-visible") === true;
  const onClick = async (/** @type {MouseEvent} */ event) => {
    const isIgnored = isDisabled || event.detail > 1;
    // Prevent the default for an action too, because the action may turn this element into a submit button.
    if (isIgnored || action !== undefined) event.preventDefault();
    if (isIgnored || action === undefined) return;
    const pending = action(event);
    if (!(pending instanceof Promise)) return;
    setRunning(true);
    await pending.finally(() => setRunning(false));
  };
  return html`
    <button type=${action ? "button" : "submit"} disabled=${isDisabled && !keepsFocus}
      aria-disabled=${isDisabled ||
        undefined} onClick=${onClick} ref=${buttonRef} ...${attributes}>${children}</button>
  `;
}

/**
 * The button that sends a row's event on its way. It stays in its place afterwards, disabled, so that no row moves.
 *
 * @param {{ path: string, body: object, children: unknown }} props
 */
export function RowAction({ path, body, children }) {
  const [{ value, error }, setResult] = useState(/** @type {{ value?: unknown, error?: string }} */ ({}));
  const isDone = value !== undefined;
  return html`
    <${ActionButton} class="row-action" disabled=${isDone} action=${async () =>
      setResult(await requestJson(path, body))}>
      ${isDone ? "On its way" : children}
    <//>
    ${error && html`<p class="broken" role="alert">${error}</p>`}
  `;
}

/**
 * Asks the user to confirm an action that may change something.
 *
 * @param {{ yes: string, no?: string, children: unknown, onYes: () => unknown, onNo: () => void }} props `yes` and `no`
 *   are the labels of the buttons.
 */
export function ConfirmPrompt({ yes, no = "No", children, onYes, onNo }) {
  const promptRef = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const prompt = /** @type {HTMLElement} */ (promptRef.current);
    const opener = /** @type {HTMLElement | null} */ (document.querySelector(":focus-visible"));
    // Focus the question and none of its answers, so that a second Enter answers nothing. Tab leads to the answers.
    prompt.focus();
    // Return the keyboard's focus to the button that has asked, because the answers disappear.
    return () => void (prompt.contains(document.activeElement) && opener?.focus());
  }, []);
  return html`
    <div class="question" role="group" aria-label="Please confirm" tabindex="-1" ref=${promptRef}>
      <p>${children}</p>
      <div class="actions">
        <${ActionButton} class="main" action=${onYes}>${yes}<//>
        <${ActionButton} action=${onNo}>${no}<//>
      </div>
    </div>
  `;
}
