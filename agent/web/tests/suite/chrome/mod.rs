//! Drives Chromium with the DevTools protocol over a pipe, which needs no port and no driver.

use debal_test_support::{try_wait_for, wait_for};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// The timeout is generous, because the machines that run tests can be busy.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running browser, which is killed when it is dropped.
pub struct Browser {
    child: Child,
    stdin: ChildStdin,
    from: Receiver<Value>,
    last_id: u64,
    /// The DevTools events of all pages, each with its session id.
    events: Vec<Value>,
    _profile: tempfile::TempDir,
}

/// An open page.
#[derive(Clone)]
pub struct Page(String);

impl Browser {
    /// Starts the browser, or returns `None` if none is installed.
    pub fn start() -> Option<Self> {
        let names = ["chromium", "chromium-browser", "google-chrome", "chrome"];
        let is_installed = |name: &&&str| Command::new(name).arg("--version").output().is_ok();
        let name = names.iter().find(is_installed)?;
        let profile = tempfile::tempdir().unwrap();
        let mut child = Command::new("sh")
            // Chromium reads from file descriptor 3, and writes to 4.
            .args(["-c", "exec \"$0\" \"$@\" 3<&0 4>&1 0</dev/null 1>/dev/null 2>/dev/null", name])
            .args(["--headless=new", "--remote-debugging-pipe", "--no-first-run", "--disable-gpu"])
            // The sandbox does not work as root in a container. Only our own pages are opened.
            .args([
                "--no-sandbox",
                "--disable-dev-shm-usage",
                "--hide-scrollbars",
                "--disable-sync",
            ])
            .args(["--disable-background-networking", "--disable-component-update"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .ok()?;
        let stdin = child.stdin.take()?;
        let from = BufReader::new(child.stdout.take()?);
        let (messages, received) = channel();
        std::thread::spawn(move || {
            for message in from.split(0).map_while(Result::ok) {
                if messages.send(serde_json::from_slice(&message).unwrap()).is_err() {
                    return;
                }
            }
        });
        Some(Self {
            child,
            stdin,
            from: received,
            last_id: 0,
            events: Vec::new(),
            _profile: profile,
        })
    }

    fn call(&mut self, page: Option<&Page>, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let mut message = json!({ "id": self.last_id, "method": method, "params": params });
        if let Some(Page(session)) = page {
            message["sessionId"] = json!(session);
        }
        self.stdin.write_all(format!("{message}\0").as_bytes()).unwrap();
        self.stdin.flush().unwrap();
        let since = Instant::now();
        loop {
            let left = TIMEOUT.saturating_sub(since.elapsed());
            let mut answer = self.from.recv_timeout(left).expect("the browser answers");
            if answer["id"] == self.last_id {
                assert!(answer["error"].is_null(), "{method}: {answer}");
                return answer["result"].take();
            }
            self.events.push(answer);
        }
    }

    /// Opens an address in a window of its own that shares no cookies with others.
    pub fn open(&mut self, url: &str, width: u32, dark: bool) -> Page {
        let context = self.call(None, "Target.createBrowserContext", json!({}));
        let context = &context["browserContextId"];
        let blank = json!({ "url": "about:blank", "browserContextId": context });
        let target = self.call(None, "Target.createTarget", blank);
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        let session = self.call(None, "Target.attachToTarget", attach);
        let page = Page(session["sessionId"].as_str().unwrap().to_owned());
        for domain in ["Page.enable", "Runtime.enable", "Log.enable", "Network.enable"] {
            self.call(Some(&page), domain, json!({}));
        }
        self.resize(&page, width);
        let scheme =
            json!({ "name": "prefers-color-scheme", "value": if dark { "dark" } else { "light" } });
        self.call(Some(&page), "Emulation.setEmulatedMedia", json!({ "features": [scheme] }));
        self.navigate(&page, url);
        page
    }

    pub fn resize(&mut self, page: &Page, width: u32) {
        let size =
            json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 500 });
        self.call(Some(page), "Emulation.setDeviceMetricsOverride", size);
    }

    /// Closes a page.
    pub fn close(&mut self, page: Page) {
        self.call(Some(&page), "Page.close", json!({}));
    }

    /// Navigates an open page to a URL.
    pub fn navigate(&mut self, page: &Page, url: &str) {
        self.call(Some(page), "Page.navigate", json!({ "url": url }));
    }

    /// Evaluates a script in a page, and returns its value.
    pub fn eval(&mut self, page: &Page, script: &str) -> Value {
        let params = json!({ "expression": script, "awaitPromise": true, "returnByValue": true,
            "userGesture": true });
        let mut answer = self.call(Some(page), "Runtime.evaluate", params);
        let fault = &answer["exceptionDetails"];
        assert!(fault.is_null(), "{script}: {fault}");
        answer["result"]["value"].take()
    }

    /// Waits until a script evaluates to true.
    pub fn wait_until(&mut self, page: &Page, script: &str) {
        // An exception counts as false, because an element may not exist yet.
        let condition =
            format!("(() => {{ try {{ return Boolean({script}) }} catch {{ return false }} }})()");
        if try_wait_for(TIMEOUT, || self.eval(page, &condition) == true).is_err() {
            let shown = self.eval(page, "document.body.innerText");
            panic!("never true: {script}\n{shown}\n{:?}", self.console_errors(page));
        }
    }

    /// Waits until an element is on the screen and has this text in it.
    pub fn shows(&mut self, page: &Page, selector: &str, text: &str) {
        let element = format!("document.querySelector({selector:?})");
        let has_text = format!("{element}.innerText.includes({text:?})");
        self.wait_until(page, &format!("{element}.checkVisibility() && {has_text}"));
    }

    /// Runs `script` on `element` as soon as that is visible and enabled.
    fn operate(&mut self, page: &Page, selector: &str, script: &str) {
        let usable =
            "element.checkVisibility() && !element.matches(':disabled, [aria-busy=true] *')";
        let operate = format!("element => {usable} && ({script}, true)");
        self.wait_until(page, &format!("({operate})(document.querySelector({selector:?}))"));
    }

    pub fn click(&mut self, page: &Page, selector: &str) {
        self.operate(page, selector, "element.click()");
    }

    /// Clicks twice with the mouse at one place, with the pause of a slow double click.
    #[allow(dead_code, reason = "only the agent's tests use it")]
    pub fn double_click(&mut self, page: &Page, selector: &str) {
        let place = wait_for(&format!("a click on {selector}"), TIMEOUT, || {
            let place = self.aim(page, selector);
            self.click_with_mouse(page, &place, 1);
            (self.eval(page, "window.hasHit") == true).then_some(place)
        });

        self.click_with_mouse(page, &place, 2);
    }

    /// Returns a point on an element. The page can move before the next click arrives, so that
    /// click takes effect only on this element, and sets `window.hasHit`.
    fn aim(&mut self, page: &Page, selector: &str) -> Value {
        self.operate(page, selector, "element.scrollIntoView({ block: 'center' })");
        let script = format!(
            "window.hasHit = false;
             addEventListener('click', event => {{
               window.hasHit = Boolean(event.target.closest({selector:?}));
               if (!hasHit) event.preventDefault(), event.stopImmediatePropagation();
             }}, {{ capture: true, once: true }});
             document.querySelector({selector:?}).getBoundingClientRect().toJSON()"
        );
        self.eval(page, &script)
    }

    fn click_with_mouse(&mut self, page: &Page, place: &Value, count: u8) {
        let [x, y] = ["x", "y"].map(|axis| place[axis].as_f64().unwrap() + 5.0);
        for kind in ["mousePressed", "mouseReleased"] {
            let params =
                json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": count });
            self.call(Some(page), "Input.dispatchMouseEvent", params);
        }

        self.eval(page, "new Promise(resolve => setTimeout(resolve, 400))");
    }

    pub fn fill(&mut self, page: &Page, selector: &str, text: &str) {
        let typed = "element.dispatchEvent(new Event('input', { bubbles: true }))";
        self.operate(page, selector, &format!("element.value = {text:?}, {typed}"));
    }

    /// Follows the link to a view; the overview's name is empty.
    pub fn visit(&mut self, page: &Page, view: &str) {
        self.wait_until(page, "!document.querySelector('dialog[open]')");
        let link = format!("nav [href='#/{view}']");
        self.click(page, &link);
        self.wait_until(page, &format!("document.querySelector({link:?}).ariaCurrent === 'page'"));
    }

    /// The roles of the controls and images that have no accessible name.
    pub fn unlabelled_controls(&mut self, page: &Page) -> Vec<String> {
        let tree = self.call(Some(page), "Accessibility.getFullAXTree", json!({}));
        let used =
            ["button", "link", "textbox", "searchbox", "combobox", "checkbox", "meter", "img"];
        let nodes =
            tree["nodes"].as_array().unwrap().iter().filter(|node| node["ignored"] == false);
        let nodes = nodes.filter(|node| used.iter().any(|role| node["role"]["value"] == *role));
        let nameless = nodes.filter(|node| node["name"]["value"].as_str().unwrap_or("").is_empty());
        nameless.map(|node| node["role"].to_string()).collect()
    }

    /// Sends the events of a key press.
    pub fn key(&mut self, page: &Page, key: &str) {
        let text = if key == "Enter" { "\r" } else { "" };
        for kind in ["keyDown", "keyUp"] {
            let params = json!({ "type": kind, "key": key, "code": key, "text": text,
                "windowsVirtualKeyCode": if key == "Enter" { 13 } else { 9 } });
            self.call(Some(page), "Input.dispatchKeyEvent", params);
        }
    }

    /// Saves a screenshot of the whole page, if `DEBAL_SHOTS` names a directory.
    pub fn screenshot(&mut self, page: &Page, name: &str) {
        let Some(directory) = std::env::var_os("DEBAL_SHOTS") else { return };
        // Rows off the screen are not drawn, so the screen becomes as high as the page.
        let height = self.eval(page, "Math.min(document.documentElement.scrollHeight + 300, 4000)");
        let width = self.eval(page, "innerWidth");
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call(Some(page), "Emulation.setDeviceMetricsOverride", size);
        std::thread::sleep(Duration::from_millis(700));
        let picture = self.call(Some(page), "Page.captureScreenshot", json!({ "format": "png" }));
        let path = std::path::Path::new(&directory).join(format!("{name}.png"));
        let decoded = base64::Engine::decode(
            &base64::engine::general_purpose::STANDARD,
            picture["data"].as_str().unwrap(),
        );
        std::fs::write(path, decoded.unwrap()).unwrap();
    }

    /// Collects the page's events so far: they arrive before the response to a later call.
    fn flush_events(&mut self, page: &Page) {
        self.eval(page, "0");
    }

    fn events_of<'a>(&'a self, page: &'a Page, method: &'a str) -> impl Iterator<Item = &'a Value> {
        let ours = move |event: &&Value| {
            event["sessionId"] == page.0.as_str() && event["method"] == method
        };
        self.events.iter().filter(ours).map(|event| &event["params"])
    }

    /// Errors that a page's console shows.
    pub fn console_errors(&mut self, page: &Page) -> Vec<String> {
        self.flush_events(page);
        let logged = self
            .events_of(page, "Log.entryAdded")
            .filter(|event| event["entry"]["level"] == "error");
        let printed = self
            .events_of(page, "Runtime.consoleAPICalled")
            .filter(|event| event["type"] == "error");
        let thrown = self.events_of(page, "Runtime.exceptionThrown");
        logged.chain(printed).chain(thrown).map(Value::to_string).collect()
    }

    /// The URLs that a page has requested.
    pub fn requested_urls(&mut self, page: &Page) -> Vec<String> {
        self.flush_events(page);
        let sent = self.events_of(page, "Network.requestWillBeSent");
        sent.map(|event| event["request"]["url"].as_str().unwrap().to_owned()).collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
