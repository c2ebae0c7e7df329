// The actions that need `web.admin`. The agent decides which of them need the password again.

import { ask, postAdmin } from "./agent.js";
import { changed } from "./panels.js";
import { byId, put } from "./words.js";

const READS = ["fee_sources", "preview_fees", "check_group", "read_members", "place_ring"];
let allowed = false;

export const isAdmin = () => allowed;
export const allow = admin => { allowed = admin; };

/** The password, or null if the operator cancels. It is kept nowhere. */
function askPassword(what, error) {
  const dialog = byId("confirm");
  const field = dialog.querySelector("[name=password]");
  put(dialog.querySelector(".what"), what);
  put(dialog.querySelector(".result"), error);
  dialog.returnValue = "no";
  dialog.showModal();
  return new Promise(done => dialog.addEventListener("close", () => {
    done(dialog.returnValue === "yes" ? field.value : null);
    field.value = "";
  }, { once: true }));
}

/** The answer, or null if the operator cancels. `what` describes the action above the password field. */
export async function administer(action, what) {
  let answer = await postAdmin(action);
  while (["needs_password", "password"].includes(answer.error?.kind)) {
    const password = await askPassword(what, answer.error.kind === "password" ? "Wrong password." : "");
    if (password === null) return null;
    answer = await postAdmin(action, password);
  }
  if (!READS.includes(action.op)) changed();
  if (answer.error) throw new Error(answer.error.message);
  return answer.ok;
}

/** The consequences of a change of rings, as the agent words them. */
export async function effectsOf(preview) {
  const { ok, error } = await postAdmin(preview);
  return ok?.effects ?? [`The agent cannot show what this does to your groups: ${error?.message}`];
}

/** Sends an order that a session can give by itself only without `web.admin`. Null if the operator cancels. */
export async function order(request, what) {
  if (allowed) return administer(request, what);
  const answer = await ask(request);
  if (answer === null) throw new Error("This agent does not support that.");
  return answer;
}

/** Runs `handler` with a form's fields and the pressed button, once at a time, and shows its error. */
export function onSubmit(form, handler) {
  form.addEventListener("submit", async event => {
    event.preventDefault();
    if (form.getAttribute("aria-busy") === "true") return;
    form.setAttribute("aria-busy", "true");
    put(form.querySelector(".result"), "");
    try {
      await handler(form.elements, event.submitter?.value);
    } catch (error) {
      put(form.querySelector(".result"), error.message);
    }
    form.setAttribute("aria-busy", "false");
  });
}
