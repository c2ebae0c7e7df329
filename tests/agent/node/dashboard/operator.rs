//! An operator in a browser, whose requests can be made to fail or to lose their answers.

use crate::node::todo::chrome::{Browser, Page};
use debal_test_support::try_wait_for;
use serde_json::Value;
use std::time::Duration;

pub const PASSWORD: &str = "the password of the test";

/// Intercepts the requests with the `op` of `window.trial`, and records those that would take
/// effect.
const INTERCEPTOR: &str = r#"{
  const send = window.fetch;
  window.fetch = async (url, options) => {
    const { op, fate, sent } = window.trial ?? {};
    const body = JSON.parse(options?.body ?? "{}");
    const request = body.action ?? body;
    if (!op || ![request.op, url.split("/").at(-1)].includes(op)) return send(url, options);

    if (fate === "fails") {
      sent.push(JSON.stringify(request));
      await new Promise(done => setTimeout(done, 100));
      return Response.json({ error: { kind: "failed", message: "injected" } });
    }
    const reply = await send(url, options);
    const { error } = await reply.clone().json();
    if (error) return reply;
    sent.push(JSON.stringify(request));
    throw new TypeError("lost");
  };
}"#;

/// Keeps each message until the next, because on a busy machine it could expire unread.
const KEEP_MESSAGES: &str = r##"import("./panels.js").then(({ say }) => {
  const changes = { childList: true, characterData: true, subtree: true };
  const observer = new MutationObserver(() => clearTimeout(say.timer));
  observer.observe(document.querySelector("#said"), changes);
  window.say = say;
})"##;

/// The messages on the screen.
const MESSAGES: &str = "[...document.querySelectorAll('#said, form .result, #door-why')]\
    .filter(place => place.checkVisibility()).map(place => place.textContent).join(' ')";
const LIMIT: Duration = Duration::from_secs(90);

pub enum Step {
    Visit(&'static str),
    Click(&'static str),
    Fill(&'static str, String),
    Choose(&'static str, &'static str),
    Sees(&'static str, &'static str),
    /// Replaces a part of the scripted agent's status, which a JSON pointer names.
    Patch(&'static str, Value),
}

pub struct Case {
    /// The action's name in `actions.js`.
    pub action: &'static str,
    /// The request that carries it out.
    pub op: &'static str,
    /// The steps until the button is on the screen, and its form is filled in.
    pub steps: Vec<Step>,
    pub button: &'static str,
    /// The steps that show that it has taken effect.
    pub effect: Vec<Step>,
}

pub struct Operator {
    pub browser: Browser,
    pub page: Page,
}

impl Operator {
    pub fn open(link: &str) -> Self {
        let mut browser = Browser::start().expect("Chromium starts");
        let page = browser.open(link, 1_280, false);
        browser.wait_until(&page, "document.querySelector('#verdict').textContent");
        browser.eval(&page, INTERCEPTOR);
        browser.eval(&page, KEEP_MESSAGES);
        Self { browser, page }
    }

    pub fn eval(&mut self, script: &str) -> Value {
        self.browser.eval(&self.page, script)
    }

    pub fn take(&mut self, steps: &[Step]) {
        let Self { browser, page } = self;
        for step in steps {
            match step {
                Step::Visit(view) => browser.visit(page, view),
                Step::Click(button) => browser.click(page, button),
                Step::Fill(field, text) => browser.fill(page, field, text),
                Step::Choose(list, value) => {
                    browser.fill(page, list, value);
                    let list = format!("document.querySelector({list:?})");
                    browser.eval(page, &format!("{list}.dispatchEvent(new Event('change'))"));
                }
                Step::Sees(place, text) => browser.shows(page, place, text),
                Step::Patch(..) => {}
            }
        }
    }

    pub fn reach(&mut self, case: &Case) {
        println!("{}: {}", case.action, case.op);
        self.take(&case.steps);
        let button = format!("document.querySelector({:?})", case.button);
        self.browser.wait_until(&self.page, &format!("{button}.checkVisibility()"));
    }

    /// Gives each field of the button's form a wrong value, which must be marked before the
    /// password is asked for.
    pub fn try_wrong_values(&mut self, case: &Case) {
        let fields = format!(
            "window.fields = [...document.querySelector({:?}).form?.querySelectorAll(\
             ':is([data-unit], [type=url], [type=email]):enabled') ?? []]\
             .filter(field => field.closest('details') ?? field.checkVisibility()); fields.length",
            case.button
        );
        for index in 0..self.eval(&fields).as_u64().unwrap() {
            let field = format!("fields[{index}]");
            let right = self.eval(&format!("{field}.value"));
            let is_number = self.eval(&format!("'unit' in {field}.dataset")) == true;
            let wrong: &[&str] = if is_number { &["-5", "5000000000000000"] } else { &["-5"] };

            for text in wrong {
                self.eval(&format!("{field}.value = '{text}'"));
                self.browser.click(&self.page, case.button);
                let is_marked = format!(
                    "!document.querySelector('[aria-busy=true]') && {field}.ariaInvalid \
                     && document.activeElement === {field}"
                );
                self.browser.wait_until(&self.page, &is_marked);

                let label = self.eval(&format!("{field}.labels[0].firstChild.data.trim()"));
                let message = self.eval(MESSAGES).to_string();
                assert!(message.contains(label.as_str().unwrap()), "{label}: {message}");
            }
            self.eval(&format!("{field}.value = {right}"));
        }
    }

    pub fn fail_request(&mut self, case: &Case) {
        self.attempt(case, "fails", "injected");
    }

    pub fn lose_answer(&mut self, case: &Case) {
        self.attempt(case, "is lost", "The result is unknown");
        self.eval("document.querySelector('dialog[open]')?.close()");
        self.take(&case.effect);
    }

    fn attempt(&mut self, case: &Case, fate: &str, expected: &str) {
        self.eval("document.querySelectorAll('.result').forEach(old => old.replaceChildren())");
        self.eval("say('')");
        self.eval(&format!("window.trial = {{ op: '{}', fate: '{fate}', sent: [] }}", case.op));
        self.browser.double_click(&self.page, case.button);

        let mut message = String::new();
        let ended = try_wait_for(LIMIT, || {
            self.confirm();
            message = self.eval(MESSAGES).to_string();
            if message.contains("The list has just changed") {
                self.browser.double_click(&self.page, case.button);
            }
            message.contains(expected)
        });
        assert!(ended.is_ok(), "the request of {} {fate}: {message}", case.action);

        let sent = self.eval("(({ sent }) => (window.trial = null, sent))(trial)");
        let sent = sent.as_array().unwrap();
        let is_repeated = |(index, request)| sent[..index].contains(request);
        assert!(!sent.is_empty() && !sent.iter().enumerate().any(is_repeated), "{sent:?}");
        assert_eq!(self.eval("document.querySelector('#confirm').open"), false);
    }

    /// Answers an open question with yes, and an open password dialog with the password.
    pub fn confirm(&mut self) {
        self.eval(&format!(
            "document.querySelector('#sure[open] [value=yes]')?.click();
             for (const field of document.querySelectorAll('#confirm[open] [name=password]')) {{
               field.value = '{PASSWORD}';
               document.querySelector('#confirm [value=yes]').click();
             }}"
        ));
    }

    /// Clicks a button, confirms, and waits for a message with this text.
    pub fn press(&mut self, button: &str, expected: &str) {
        self.browser.click(&self.page, button);
        let mut message = String::new();
        let ended = try_wait_for(LIMIT, || {
            self.confirm();
            message = self.eval(MESSAGES).to_string();
            message.contains(expected)
        });
        assert!(ended.is_ok(), "{button} did not give {expected:?}: {message}");
    }

    pub fn assert_no_exception(&mut self) {
        let mut errors = self.browser.console_errors(&self.page);
        errors.retain(|error| error.contains("exceptionDetails"));
        assert_eq!(errors, Vec::<String>::new());
    }
}
