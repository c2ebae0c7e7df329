//! `sim-cluster up`, operated from its page in a real browser.
//!
//! `DEBAL_SHOTS=DIRECTORY` keeps screenshots.

#[allow(dead_code, reason = "it is shared with the dashboard's own tests")]
#[path = "../../../agent/web/tests/suite/chrome/mod.rs"]
mod chrome;

use super::{assert_a_cycle_rolls_back_and_a_later_one_commits, entries, one_at_a_time};
use crate::cluster::{Cluster, LIMIT};
use chrome::{Browser, Page};
use debal_test_support::{needs, wait_for};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

const WIDE: u32 = 1_280;
const PHONE: u32 = 360;

/// Returns the whole HTTP response.
fn post(host: &str, path: &str, headers: &str, body: &Value) -> String {
    let body = body.to_string();
    let request = format!(
        "POST /api/{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(host).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

fn assert_a_fault_needs_the_login_and_the_origin(link: &str) {
    let (host, key) = link.strip_prefix("http://").unwrap().split_once("/#key=").unwrap();
    let origin = format!("Origin: http://{host}\r\n");
    let login = post(host, "enter", &origin, &json!({ "link": key }));
    let cookie = login.lines().find_map(|line| line.strip_prefix("set-cookie: ")).unwrap();
    let cookie = format!("Cookie: {}\r\n", cookie.split(';').next().unwrap());
    for (headers, status) in [
        (origin.clone(), "401"),
        (cookie.clone(), "403"),
        (format!("{cookie}Origin: http://127.0.0.1:1\r\n"), "403"),
        (format!("{cookie}{origin}"), "200"),
    ] {
        let response = post(host, "fault", &headers, &json!({ "name": "heal" }));
        assert_eq!(response.split(' ').nth(1), Some(status), "{headers}: {response}");
    }
}

/// The machine has become busier since the cluster chose its speed.
struct Overloaded {
    advised_slowdown: String,
}

struct Visitor<'a> {
    cluster: &'a Cluster,
    browser: &'a mut Browser,
    page: Page,
}

impl Visitor<'_> {
    fn press(&mut self, fault: &str) {
        self.browser.click(&self.page, &format!("#faults [value='{fault}']"));
    }

    /// Waits until an element's text meets a condition, and returns the text.
    fn reads(
        &mut self,
        selector: &str,
        is_expected: impl Fn(&str) -> bool,
    ) -> Result<String, Overloaded> {
        let script = format!("document.querySelector('#cluster {selector}')?.innerText ?? ''");
        wait_for(selector, LIMIT, || {
            let text = self.browser.eval(&self.page, &script).as_str().unwrap().to_owned();
            let log = self.cluster.log();
            match log.lines().find_map(|line| line.split_once("try --slowdown ")) {
                _ if is_expected(&text) => Ok(Ok(text)),
                Some((_, advice)) => Ok(Err(Overloaded { advised_slowdown: advice.to_owned() })),
                None => Err(text + &log),
            }
        })
    }

    fn sees(&mut self, selector: &str, expected: &str) -> Result<String, Overloaded> {
        self.reads(selector, |text| text.contains(expected))
    }

    fn shoot(&mut self, name: &str) {
        self.browser.screenshot(&self.page, name);
    }

    fn kills_the_leader(&mut self) -> Result<(), Overloaded> {
        self.sees("#timeline", "Certificate verified")?;
        self.sees("#timeline", "30\u{a0}% on one side (theta)")?;
        self.sees("#imbalance", "no cycle can remove (together)")?;
        self.press("kill-leader");
        let effect = self.sees("#faults li", "Killed the agent of the leader")?;
        self.sees(".nodes", "killed")?;
        self.reads(".who", |text| {
            text.split_once(" leads ").is_some_and(|(leader, _)| !effect.contains(leader))
        })?;
        self.shoot("cluster-killed");
        Ok(())
    }

    fn fails_a_hop(&mut self) -> Result<(), Overloaded> {
        self.press("fail-hop");
        self.sees("#rollback", "fail on purpose")?;
        self.sees("#rollback", "Every balance is unchanged")?;
        self.sees("#rollback .items", "Committed")?;
        self.sees("#estimates", "supplier → relay 1")?;
        self.shoot("cluster-rollback");
        Ok(())
    }

    fn heals(&mut self, effect: &str) -> Result<(), Overloaded> {
        self.press("heal");
        self.sees("#faults li", effect)?;
        self.reads(".nodes", |text| !text.contains("killed") && !text.contains("cut off"))?;
        Ok(())
    }

    fn partitions(&mut self) -> Result<(), Overloaded> {
        self.press("partition");
        self.sees(".nodes", "cut off")?;
        self.sees("#timeline", "On the side that is cut off")?;
        self.shoot("cluster-partition");
        Ok(())
    }

    fn uses_every_button(&mut self) -> Result<(), Overloaded> {
        self.kills_the_leader()?;
        self.fails_a_hop()?;
        self.heals("Restarted")?;
        self.partitions()?;
        self.heals("Ended the partition")?;
        assert_eq!(self.browser.console_errors(&self.page), Vec::<String>::new());
        assert_eq!(self.browser.unlabelled_controls(&self.page), Vec::<String>::new());

        self.browser.resize(&self.page, PHONE);
        let width = self.browser.eval(&self.page, "document.documentElement.scrollWidth");
        assert_eq!(width, PHONE, "the page scrolls sideways");
        self.shoot("cluster-phone");
        Ok(())
    }
}

/// `up` cannot change its speed, so this starts it again if it advises that.
fn cluster_after_every_button(browser: &mut Browser, options: &[&str]) -> Cluster {
    let cluster = Cluster::start(&[&["up", "--theta", "0.3"], options].concat(), "Ctrl-C audits");
    assert_a_fault_needs_the_login_and_the_origin(&cluster.command(&["link"]));
    let page = browser.open(&cluster.command(&["link"]), WIDE, false);
    let result = Visitor { cluster: &cluster, browser, page: page.clone() }.uses_every_button();
    browser.close(page);
    let Err(Overloaded { advised_slowdown }) = result else { return cluster };
    drop(cluster);
    cluster_after_every_button(browser, &["--slowdown", &advised_slowdown])
}

#[needs(chromium)]
#[test]
fn the_buttons_kill_the_leader_fail_a_hop_partition_and_heal() {
    let _turn = one_at_a_time();
    let mut browser = Browser::start().expect("Chromium starts");
    let mut cluster = cluster_after_every_button(&mut browser, &[]);
    drop(browser);

    wait_for("all members online", LIMIT, || {
        let status = cluster.query_member(&["group", "status"]);
        let online = entries(&status["members"]).filter(|member| member["online"] == true);
        if online.count() == 6 { Ok(()) } else { Err(status) }
    });
    assert_eq!(cluster.command(&["fault", "heal"]), "There was nothing to heal.");

    cluster.interrupt();
    let report = cluster.report_after_exit(0);
    assert_eq!(report["group"]["together"]["lost_msat"], 0, "{}", report["group"]["failure"]);
    assert_a_cycle_rolls_back_and_a_later_one_commits(&report["group"]["timeline"]);
}
