// Questions to the agent, and its news. Addresses are relative: the page works under any path.

/** In a whole network: the number of the node that this window shows. */
export const member = location.search.match(/^\?node=\d+$/)?.[0] ?? "";

/** An error of the agent. After the kind `unknown`, an action may have taken effect. `field` names a refused value. */
export class Refusal extends Error {
  /** @param {{ kind: string, message: string, field?: string }} error */
  constructor({ kind, message, field }) {
    super(message);
    this.kind = kind;
    this.field = field;
  }
}

async function post(name, body) {
  try {
    const reply = await fetch(`api/${name}${member}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    });
    if (reply.status === 401) document.dispatchEvent(new Event("locked"));
    return await reply.json();
  } catch {
    throw new Refusal({ kind: "unknown", message: "the agent has not responded" });
  }
}

/** What an answer holds; null for what this agent does not offer. */
function opened(answer) {
  if (!answer.error) return answer.ok;
  if (answer.error.kind === "unsupported") return null;
  throw new Refusal(answer.error);
}

export const ask = async question => opened(await post("ask", question));

/** The same for a decision, which fails if the agent does not offer it. */
export async function decide(request) {
  const answer = await post("ask", request);
  if (answer.error) throw new Refusal(answer.error);
  return answer.ok;
}

/** The same for what is only shown: null if it fails. */
export const tryAsk = question => ask(question).catch(() => null);

/** Many questions at once; what fails is null. */
export async function askAll(questions) {
  const answers = await post("ask", questions);
  return Array.isArray(answers) ? answers.map(answer => answer.ok ?? null) : [];
}

/** The raw answer to an action that needs `web.admin`. */
export const postAdmin = (action, password) => post("admin", { action, password });

/** Injects a fault into a test network. */
export const injectFault = async name => opened(await post("fault", { name }));

/** Whether this window is open, and whether a password would open it. */
export const door = async () => opened(await (await fetch("api/door")).json());

/** Opens the window by a link's key or the password. */
export const enter = async key => opened(await post("enter", key));

export const leave = async () => opened(await post("leave", {}));

const SILENCE_MS = 25_000;

/** Follows the news until `stop` is called. */
export function follow(hear) {
  const source = new EventSource(`api/live${member}`);
  let heard = Date.now();
  for (const kind of ["status", "changes", "events", "lost", "beat"]) {
    source.addEventListener(kind, message => {
      heard = Date.now();
      hear[kind]?.(JSON.parse(message.data), message);
    });
  }
  source.addEventListener("error", () => hear.gone(source.readyState === EventSource.CLOSED));
  const timer = setInterval(() => {
    if (Date.now() - heard > SILENCE_MS) hear.gone(false);
  }, 5_000);
  return () => {
    clearInterval(timer);
    source.close();
  };
}
