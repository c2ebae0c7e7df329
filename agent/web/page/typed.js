// Numbers that the operator types. Only the agent reads them: a browser takes "1.000" for 1, and "2k" for 2.

import { ask, Refusal } from "./agent.js";
import { number } from "./words.js";

/**
 * @typedef {object} Typed
 * @property {number} value In the field's unit; a percentage is a share of 1.
 * @property {boolean} is_large_cut Whether it is far below the old value.
 */

/**
 * Reads a field in the unit of its `data-unit`, or throws the agent's reason for refusing it.
 * @param {HTMLInputElement} input
 * @param {string | number | null} [old] The value that it replaces.
 * @returns {Promise<Typed>}
 */
export async function readNumber(input, old) {
  const question = { op: "read_number", text: input.value, unit: input.dataset.unit, old: old == null ? null : String(old) };
  try {
    return await ask(question);
  } catch (error) {
    const { kind, message } = /** @type {Refusal} */ (error);
    // Nothing has been sent yet, so the action's result is not unknown.
    throw new Refusal(kind === "invalid" ? { kind, message, field: input.name } : { kind: "failed", message });
  }
}

/**
 * The fields that the operator has changed, and the values that they showed before.
 * @param {HTMLInputElement[]} inputs Each names its value in the request by `data-field`.
 */
export async function readChanged(inputs) {
  const edited = inputs.filter(input => input.value !== input.defaultValue);
  const read = await Promise.all(edited.map(async input => ({ input, key: input.dataset.field ?? input.name, ...(await readNumber(input, input.defaultValue)) })));

  return {
    values: Object.fromEntries(read.map(({ key, value }) => [key, value])),
    shown: Object.fromEntries(read.map(({ key, input }) => [key, input.defaultValue || null])),
    lines: read.map(({ input, value, is_large_cut }) => {
      const label = input.labels?.[0].firstChild?.textContent?.replace(/\(.*/, "").trim() ?? "";
      return changeLine(label, input.defaultValue ? number(input.defaultValue) : "unknown", `${number(value)} ${input.dataset.unit}`, is_large_cut);
    }),
  };
}

/**
 * Shows a value in force. A field that is being edited keeps its text and the value that it replaces.
 * @param {HTMLInputElement} input
 * @param {number | null} value
 */
export function showValue(input, value) {
  const text = String(value ?? "");
  if ([input.defaultValue, text].includes(input.value)) [input.defaultValue, input.value] = [text, text];
}

/**
 * One line of a confirmation.
 * @param {string} label
 * @param {string} before
 * @param {string} after
 * @param {boolean} [isLargeCut]
 * @returns {string}
 */
export function changeLine(label, before, after, isLargeCut) {
  return `${label}: ${before} → ${after}.${isLargeCut ? " ⚠ That is a large cut, to less than half." : ""}`;
}
