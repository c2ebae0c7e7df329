// The actions that need `web.admin`. The agent decides which of them need the password again.

import { decide, postAdmin, Refusal } from "./agent.js";
import { inTurn } from "./panels.js";
import { byId, put, withCode } from "./words.js";

let allowed = false;

export const isAdmin = () => allowed;
export const allow = admin => { allowed = admin; };

/** The password, or null if the operator cancels. It is kept nowhere. */
function askPassword(what, error) {
  const dialog = byId("confirm");
  const field = dialog.querySelector("[name=password]");
  dialog.querySelector(".what").replaceChildren(...withCode(what ?? ""));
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
    const password = await inTurn(() => askPassword(what, answer.error.kind === "password" ? "Wrong password." : ""));
    if (password === null) return null;
    answer = await postAdmin(action, password);
  }
  if (answer.error) throw new Refusal(answer.error);
  return answer.ok;
}

/** The consequences of a change of rings, as the agent words them. */
export async function effectsOf(preview) {
  const { ok, error } = await postAdmin(preview);
  return ok?.effects ?? [`The agent cannot show what this does to your groups: ${error?.message}`];
}

/** Sends an order that a session can give by itself only without `web.admin`. Null if the operator cancels. */
export const order = (request, what) => (allowed ? administer(request, what) : decide(request));
