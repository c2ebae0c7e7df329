// The node-wide settings, the notifications, and the first visit.

import { clearResult, onSubmit, outcome } from "./actions.js";
import { administer, effectsOf, isAdmin } from "./admin.js";
import { choice, chosenRules, fillChooser, fixedNote, sourceName } from "./fees.js";
import { MEMBERS, isListEdited, listsOf, membersFields, readMembers } from "./listed.js";
import { sure } from "./panels.js";
import { changeLine, readNumber } from "./typed.js";
import { current, go, onChange } from "./views.js";
import { byId, el, keep, number, put, withCode } from "./words.js";

const [MODE, BUDGET, DAY_CAP] = ["rebalancing.mode", "rebalancing.budget_day_sat", "caps.fees_day_sat"];
const MODES = [
  ["observe", "Observe", "The agent shows what it would do. It pays nothing and changes no fee."],
  ["suggest", "Suggest", "Each paid rebalance and each fee change waits for your approval."],
  ["act", "Act", "The agent rebalances and sets fees unattended, within the budget."],
];
const GOAL = "rebalancing.goal";
const GOALS = [
  ["earnings", "Earnings", "Liquidity is bought where fees pay for it, and sold at its value."],
  ["balance", "Balance", "Depleted channels are rebalanced within the limits. Choosing this lets the listed nodes, or without a list your group's present members, borrow free of charge."],
];
const ROLE = "policy.role";
const ROLES = [
  ["router", "It only routes", "No liquidity is kept for payments of its own."],
  ["receiver", "It receives payments", "Inbound capacity is kept for them, and you are warned before it runs out."],
  ["payer", "It makes payments", "Local balance is kept for them, and you are warned before it runs out."],
  ["both", "It does both", "Both sides are kept and watched."],
];
const LABELS = {
  [MODE]: "Mode",
  [GOAL]: "Goal",
  [ROLE]: "Role",
  [BUDGET]: "Budget for 24 hours (sat)",
  "caps.fee_max_ppm": "Fee limit of an automatic rebalance (ppm)",
  "caps.fees_hour_sat": "Budget for one hour (sat)",
  "rebalancing.fees_peer_sat": "Budget for one peer in 24 hours (sat)",
  "rebalancing.payback_peer_sat": "Initial payback limit of one peer (sat)",
  "rebalancing.payback_node_sat": "Initial payback limit of the node (sat)",
  "policy.lend_band": "How far members may move a channel from its target (share)",
  "policy.price_ppm": "Minimum price for members below the target (ppm)",
};
const STEPS = ["What may the agent do?", "How much may rebalancing cost?", "Who sets your fees?"];
/** The fields of each service: key, label, and input attributes. */
const SECRET = { type: "password", autocomplete: "new-password" };
const SERVICES = {
  ntfy: ["ntfy", [["url", "Address of the topic", { type: "url", required: true, placeholder: "https://ntfy.sh/TOPIC" }], ["token", "Token (optional)", SECRET]]],
  telegram: ["Telegram", [["token", "Token of the bot", { ...SECRET, required: true }], ["chat", "Chat number or @channel", { required: true }]]],
  webhook: ["Webhook", [["url", "Address", { type: "url", required: true }], ["token", "Token (optional)", SECRET]]],
  mail: ["Mail", [["server", "Server (host:port)", { required: true }], ["user", "User", {}], ["password", "Password", SECRET],
    ["from", "From", { type: "email", required: true }], ["to", "To", { type: "email", required: true }]]],
};

const [limits, setup, notifications] = [byId("limits"), byId("setup"), byId("notifications").querySelector("form")];
let saved = null;
let values = {};
/** The values as the form has shown them. An edited field keeps the one from before its edit. */
let shownValues = {};
let services = [];
/** The books of the last 30 days. */
let month = null;
/** The state that the form on the screen was built for. */
let built = null;
let step = 0;
let isEditable = false;

const canEdit = settings => isAdmin() && Boolean(settings?.has_file);
/** Whether this page has an enabled field for a key. */
export const canSet = key => isEditable && (key in LABELS || [DAY_CAP, MEMBERS].includes(key)) && !values[key].fixed_by;
export const isFirstVisit = (settings, status) => canEdit(settings) && status.todo?.some(item => item.kind === "setup");

function choiceField(key, choices, chosen) {
  const options = choices.map(([value, title, note]) => choice(key, value, title, note, { checked: value === chosen }));
  return el("fieldset", { disabled: Boolean(values[key].fixed_by), "aria-label": LABELS[key] }, ...options, fixedNote(values[key]));
}

const roleFields = () => [el("h2", {}, "What does this node do?"), choiceField(ROLE, ROLES, values[ROLE].value?.toLowerCase())];

function numberField(key, value = values[key].value) {
  const { fixed_by, note } = values[key];
  const unit = key === "policy.lend_band" ? "share" : key.split("_").at(-1);
  const input = el("input", { name: key, "data-unit": unit, inputmode: "decimal", autocomplete: "off", value, disabled: Boolean(fixed_by), "data-field": key === BUDGET && DAY_CAP });
  return el("div", {}, el("label", { class: "field" }, LABELS[key], input), fixedNote(values[key]), note && el("p", { class: "soft fixed" }, `This ${note}.`));
}

/** The lower of two keys is in force. */
const budgetInForce = () => Math.min(values[BUDGET].value ?? Infinity, values[DAY_CAP].value);

function budgetField(value) {
  const cap = values[DAY_CAP];
  return el("div", {}, numberField(BUDGET, value), el("p", { class: "soft suggestion" }),
    cap.fixed_by ? el("p", { class: "soft fixed" }, `At most ${number(cap.value)} sat, fixed by ${cap.fixed_by}.`) : null);
}

/** The books may arrive after the form was built. */
function showSuggestion() {
  if (!month?.budget_advice) return;
  const { sat, text } = month.budget_advice;
  for (const place of document.querySelectorAll(".suggestion")) {
    put(place, `Suggested: ${number(sat)} sat, ${text}. By default the agent spends only what it expects to earn back.`);
  }
}

/** A field's new value for the configuration, and its line in the confirmation. */
async function readField(input) {
  if (input.closest("#listed")) return readMembers(input, saved);

  const old = input.name === BUDGET ? budgetInForce() : values[input.name].value;
  const typed = input.dataset.unit ? await readNumber(input, old) : null;
  const value = String(typed?.value ?? input.value);
  const words = text => (typed && text >= 1 ? number(text) : (text ?? "not set"));
  // The setup replaces a default, which nobody has chosen.
  const isLargeCut = typed?.is_large_cut && input.form !== setup;
  return { key: input.name === BUDGET ? "budget" : input.name, value, text: value, isLargeCut, line: changeLine(LABELS[input.name], words(old), words(value), isLargeCut) };
}

const inputsOf = form => [...form.querySelectorAll("input:enabled:is([data-unit], :checked)")].filter(input => input.name in LABELS);
const editedLimits = () => [
  ...inputsOf(limits).filter(input => (input.type === "radio" ? !input.defaultChecked : input.value !== input.defaultValue)),
  ...[...limits.querySelectorAll("textarea:enabled")].filter(isListEdited),
];

const changesOf = edited => Object.fromEntries(edited.map(({ key, value }) => [key, value]));

/** The value in force of each key, as the agent compares it with the one that was shown. */
function valuesInForce() {
  const lists = Object.entries(listsOf(saved)).map(([key, { value }]) => [key, JSON.parse(value ?? "[]").join(",") || null]);
  return Object.fromEntries([...Object.keys(LABELS).map(key => [key, values[key].value]), ...lists]);
}

/** Saves the fields and the chosen rules. Returns the report, or null if the operator cancels. */
async function save(inputs, rules = {}) {
  const edited = await Promise.all(inputs.map(readField));
  const changes = changesOf(edited);
  const shown = Object.fromEntries(inputs.filter(({ name }) => name in shownValues).map(({ name }) => [name, shownValues[name]]));
  const what = [...edited.map(({ line }) => line), rules.fees && `Fees: ${sourceName(rules.fees)}.`].filter(Boolean).join("\n");
  if (!what) return "Nothing has changed.";
  // A lower limit needs no password, so nothing else would show a typing error.
  if (edited.some(({ isLargeCut }) => isLargeCut) && !(await sure(what, "Save"))) return null;
  const effects = inputs.some(input => input.closest("#listed")) ? await effectsOf({ op: "preview_rings", changes }) : [];
  const inFull = [what, ...edited.flatMap(({ details }) => details ?? []), ...effects].join("\n");
  const answer = await administer({ op: "save_settings", changes, shown, ...rules }, inFull);
  if (answer) inputs.forEach((input, index) => { input.value = edited[index].text; });
  return outcome(answer, `Saved. ${what}`);
}

onSubmit("save_settings", limits, () => save(editedLimits()));
limits.addEventListener("outdated", ({ detail: key }) => buildLimits(key));

/** `outdatedKey` is a field that must show its value in force, although it was edited. */
function buildLimits(outdatedKey) {
  const [, , , , feeLimit, ...more] = Object.keys(LABELS);
  // A save in another window must not discard what is being typed in this one.
  const edited = built ? editedLimits().filter(({ name }) => name !== outdatedKey) : [];
  const focused = document.activeElement;
  const wasOpen = limits.querySelector("details")?.open;
  limits.querySelector(".fields").replaceChildren(el("fieldset", { disabled: !isEditable },
    el("h2", {}, "Mode"), choiceField(MODE, MODES, values[MODE].value),
    el("h2", {}, "Goal"), choiceField(GOAL, GOALS, values[GOAL].value.toLowerCase()),
    ...(values[MEMBERS] ? [el("h2", {}, "Rings"), membersFields(saved)] : []),
    ...roleFields(),
    el("h2", {}, "Limits"), budgetField(budgetInForce()), numberField(feeLimit),
    el("details", { open: wasOpen }, el("summary", {}, "More limits"), ...more.map(key => numberField(key)))));
  for (const input of edited) {
    const field = limits.elements[input.name];
    // Its ring may have ended.
    if (!field) continue;
    field.value = input.value;
    if (input === focused) field.focus?.();
  }
  const stillEdited = editedLimits().filter(({ name }) => name in shownValues);
  shownValues = { ...valuesInForce(), ...Object.fromEntries(stillEdited.map(({ name }) => [name, shownValues[name]])) };
  limits.querySelector(".buttons").hidden = !isEditable;
}

/** Shows the field of a key, also if it is folded away. */
export function openSetting(key) {
  go("#/settings");
  const field = limits.querySelector(`[name="${key === DAY_CAP ? BUDGET : key}"]`);
  field.closest("details")?.setAttribute("open", "");
  field.focus();
}

function showStep(next) {
  step = next;
  setup.querySelectorAll(".step").forEach((place, index) => { place.hidden = index !== step; });
  put(setup.querySelector(".progress"), `Step ${step + 1} of ${STEPS.length}. You can change all of this later.`);
  put(setup.querySelector("h1"), STEPS[step]);
  put(setup.querySelector("[value=next]"), step < STEPS.length - 1 ? "Next" : "Save");
  setup.querySelector("[value=back]").hidden = step === 0;
  setup.querySelector("h1").focus();
}

function buildSetup() {
  const [mode, budget, fees] = setup.querySelectorAll(".step");
  mode.replaceChildren(choiceField(MODE, MODES, values[MODE].value || "observe"), ...roleFields());
  budget.replaceChildren();
  shownValues = valuesInForce();
  fillChooser(fees, values["fees.rules"]);
  showStep(0);
}

setup.querySelector("[value=back]").addEventListener("click", () => {
  clearResult(setup);
  showStep(step - 1);
});
setup.addEventListener("outdated", () => { shownValues = valuesInForce(); });
onSubmit("first_visit", setup, async () => {
  const budget = setup.querySelectorAll(".step")[1];
  // This step is built late, because a new agent is still reading the books.
  if (!budget.firstChild) budget.append(budgetField(values[BUDGET].value ?? month?.budget_advice?.sat ?? ""));
  if (step === 1) await administer({ op: "check_settings", changes: changesOf([await readField(budget.querySelector("input"))]) });
  showSuggestion();
  if (step < STEPS.length - 1) return showStep(step + 1);
  const report = await save(inputsOf(setup), await chosenRules(setup));
  if (report) go("#/");
  return report;
});

function buildService() {
  const service = notifications.elements.service.value;
  const [, fields] = SERVICES[service];
  notifications.querySelector(".fields").replaceChildren(...fields.map(([name, label, attributes]) => el("label", {}, label, el("input", { name, autocomplete: "off", "data-field": `tell.${service}.${name}`, ...attributes }))));
  notifications.querySelector("[value=remove]").hidden = !services.includes(notifications.elements.service.value);
}

notifications.elements.service.append(...Object.entries(SERVICES).map(([value, [title]]) => el("option", { value }, title)));
notifications.elements.service.addEventListener("change", buildService);
buildService();
onSubmit("save_notifications", notifications, async ({ service: { value: service } }, button) => {
  const filled = button === "remove" ? [] : [...notifications.querySelectorAll(".fields input")].filter(input => input.value);
  const fields = Object.fromEntries(filled.map(input => [input.name, input.value]));
  if (!(await administer({ op: "save_notifications", service, fields }, `${filled.length ? "Send" : "Stop"} notifications by ${SERVICES[service][0]}.`))) return null;
  buildService();
  return "Saved.";
});
onChange(() => { built = null; });

export function show(settings, status, books) {
  [values, services, month] = [settings?.values ?? {}, status.messages ?? [], books];
  saved = settings;
  isEditable = canEdit(settings);
  limits.hidden = !settings;
  setup.hidden = notifications.hidden = !isEditable;
  notifications.querySelector("[value=remove]").hidden = !services.includes(notifications.elements.service.value);
  put(byId("messages").firstChild, services.length ? `Sent by ${services.join(", ")}.` : "None are sent.");
  byId("test").hidden = services.length === 0;
  const note = isEditable || !settings ? "" : isAdmin() ? "The agent was started without a configuration file." : "`debal set KEY VALUE` changes these. To change them here, set web.admin and web.password.";
  keep(byId("read-only"), withCode(note), note);
  if (!settings) return;
  const { view } = current();
  if (view === "setup" && !isEditable) return go("#/settings");
  const state = view === "setup" ? view : JSON.stringify([[...Object.keys(LABELS), DAY_CAP].map(key => values[key]), listsOf(settings), isEditable]);
  if (built !== state && view === "setup") buildSetup();
  if (built !== state && view === "settings") buildLimits();
  built = state;
  showSuggestion();
}
