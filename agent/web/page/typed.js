// Numbers that the operator types. Only the agent reads them: a browser takes "1.000" for 1, and "2k" for 2.

import { ask } from "./agent.js";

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
export function readNumber(input, old) {
  return ask({ op: "read_number", text: input.value, unit: input.dataset.unit, old: old == null ? null : String(old) });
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
