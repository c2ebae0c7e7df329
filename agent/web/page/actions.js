// The one path of every action. It runs once however often it is clicked, and ends as done,
// waiting with its reason, failed with nothing changed, or unknown.

import { Refusal } from "./agent.js";
import { changed, say } from "./panels.js";
import { put } from "./words.js";

/** The names of all actions. The browser test has a case for each. @type {Set<string>} */
export const NAMES = new Set();

/** The text that reports the action; nothing if the operator has cancelled it. @typedef {string | null | undefined | void} Report */

const PROGRESS_MS = 1_500;
const PROGRESS = "Working…";
/** The actions under way, each with its subject. @type {Set<string>} */
const running = new Set();

/**
 * The report of an action that the agent has accepted.
 * @param {{ waits?: string | null } | null} answer Null if the operator has cancelled.
 * @param {string} done
 */
export const outcome = (answer, done) => answer && (answer.waits ? `${done} It waits because ${answer.waits}.` : done);

/** @param {string} text */
const sentence = text => /[^.?!]$/.test(text) ? `${text}.` : text;

/** @param {HTMLFormElement} form @param {string | undefined} name @returns {HTMLInputElement | null} */
function findField(form, name) {
  const quoted = CSS.escape(name ?? "");
  return form.querySelector(`[name="${quoted}"], [data-field~="${quoted}"]`);
}

/** @param {HTMLInputElement} field */
function labelOf(field) {
  const group = field.type === "radio" ? field.closest("fieldset") : field;
  return group?.ariaLabel ?? field.labels?.[0]?.firstChild?.textContent?.trim();
}

/** Marks the field of a refusal, and returns the message with its label. @param {HTMLFormElement} form @param {Refusal} refusal */
function markField(form, { kind, field: name, message }) {
  // The form then shows the values in force, in place of those that were replaced.
  if (kind === "outdated") form.dispatchEvent(new CustomEvent("outdated", { detail: name }));
  const field = findField(form, name);
  if (!field) return null;

  field.closest("details")?.setAttribute("open", "");
  field.ariaInvalid = "true";
  field.focus();
  return `${labelOf(field)}: ${message}`;
}

/** @param {unknown} error @param {HTMLFormElement | null} form */
function showFailure(error, form) {
  const refusal = error instanceof Refusal ? error : new Refusal({ kind: "failed", message: String(error) });
  const text = refusal.kind === "unknown"
    ? `The result is unknown: ${sentence(refusal.message)} Check it before you try again.`
    : sentence((form && markField(form, refusal)) ?? ["Not done", refusal.field, refusal.message].filter(Boolean).join(": "));

  if (form?.checkVisibility()) put(form.querySelector(".result"), text);
  else say(text);
}

/**
 * @param {string} key
 * @param {Element} control The button or form, which is busy meanwhile.
 * @param {() => Promise<Report>} work
 */
async function perform(key, control, work) {
  if (running.has(key)) return;
  running.add(key);
  control.ariaBusy = "true";
  say("");
  const progress = setInterval(() => document.querySelector("dialog[open]") ?? say(PROGRESS), PROGRESS_MS);

  try {
    say((await work()) ?? "");
  } catch (error) {
    say("");
    showFailure(error, control instanceof HTMLFormElement ? control : null);
  }

  clearInterval(progress);
  control.ariaBusy = "false";
  running.delete(key);
  changed();
}

/**
 * Defines the action of a button. The result takes the action's arguments, and returns the handler of a click.
 * @template {unknown[]} Arguments
 * @param {string} name
 * @param {(...given: Arguments) => Promise<Report>} run
 * @returns {(...given: Arguments) => (event: Event) => Promise<void>}
 */
export function action(name, run) {
  NAMES.add(name);
  return (...given) => event => perform(JSON.stringify([name, given]), /** @type {Element} */ (event.target), () => run(...given));
}

/**
 * Defines the action of a form. `run` receives its fields, and the value of the pressed button.
 * @param {string} name
 * @param {HTMLFormElement} form
 * @param {(fields: any, button?: string) => Promise<Report>} run
 */
export function onSubmit(name, form, run) {
  NAMES.add(name);
  // The browser would silently refuse a form whose invalid field is folded away.
  form.noValidate = true;

  /** @param {HTMLButtonElement | null} button */
  const submit = button => {
    clearResult(form);
    /** @type {HTMLInputElement | null} */
    const invalid = button?.formNoValidate ? null : form.querySelector(":is(input, select, textarea):invalid");
    if (invalid) throw new Refusal({ kind: "invalid", field: invalid.name, message: invalid.validationMessage });
    return run(form.elements, button?.value);
  };
  form.addEventListener("submit", event => {
    event.preventDefault();
    perform(name, form, async () => submit(/** @type {HTMLButtonElement | null} */ (event.submitter)));
  });
}

/** Removes a form's last message and its marks. @param {HTMLFormElement} form */
export function clearResult(form) {
  put(form.querySelector(".result"), "");
  for (const field of form.querySelectorAll("[aria-invalid]")) field.ariaInvalid = null;
}

// The second click of a double click would hit whatever the first has put under the pointer.
document.addEventListener("click", event => {
  if (event.detail < 2 || !(event.target instanceof HTMLButtonElement)) return;
  event.preventDefault();
  event.stopPropagation();
}, { capture: true });
